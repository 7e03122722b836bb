"""A classifier on DSPy. Its optimiser takes answers of the model as examples for a batch."""

import os

import dspy

KNOWN = [
    "I was charged twice in March.",
    "My invoice has the wrong address.",
    "The refund has not arrived.",
    "My card was declined.",
]

dspy.configure(lm=dspy.LM("openai/gpt-4o", api_base=os.environ["OPENAI_BASE_URL"], cache=False))
examples = [dspy.Example(ticket=text, team="billing").with_inputs("ticket") for text in KNOWN]
optimiser = dspy.BootstrapFewShot(metric=lambda known, given, trace: known.team == given.team)
classify = optimiser.compile(dspy.ChainOfThought("ticket -> team"), trainset=examples)

tickets = [f"I paid for parcel PX{7100 + n}, and it never came." for n in range(20)]
for ticket in tickets[:10]:
    classify(ticket=ticket)
classify.batch([dspy.Example(ticket=text).with_inputs("ticket") for text in tickets[10:]])
print("Done.")
