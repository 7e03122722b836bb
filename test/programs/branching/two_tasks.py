"""Two tasks for one agent of smolagents, which rewrites answers and sends results as the user."""

from smolagents import CodeAgent, OpenAIServerModel

agent = CodeAgent(tools=[], model=OpenAIServerModel("gpt-4o"), verbosity_level=0)
agent.run("Count the drafts.")
agent.run("Now only read them.", reset=False)
print("Done.")
