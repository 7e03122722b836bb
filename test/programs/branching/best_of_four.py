"""A story on LangChain. After its opening, each paragraph is one of four concurrent samples."""

from langchain_openai import ChatOpenAI

model = ChatOpenAI(model="gpt-4o")
history = [("system", "You write stories."), ("user", "Begin a story about a lighthouse.")]
history.append(model.invoke(history))
for turn in range(22):
    history.append(("user", f"Write paragraph {turn}."))
    samples = model.batch([history] * 4)
    assert len({sample.content for sample in samples}) == 4, "a sample came twice"
    history.append(samples[turn % 4])
print("Done.")
