"""A support desk on Pydantic AI. Two customers take turns; argv[1] names the API.

The agent has a tool and a subagent. A long history is replaced by its summary.
"""

import sys

from pydantic_ai import Agent
from pydantic_ai.messages import ModelMessage, ModelRequest, UserPromptPart
from pydantic_ai.models.openai import OpenAIChatModel, OpenAIResponsesModel

HISTORY_MESSAGES_MAX = 8
QUESTIONS = [
    "I am {name}. Where is my order?",
    "I am {name}. Can I get a refund?",
    "I am {name}. How long does that take?",
    "I am {name}. Thank you.",
]

model = {"chat": OpenAIChatModel, "responses": OpenAIResponsesModel}[sys.argv[1]]("gpt-4o")
desk = Agent(model, instructions="You help the customers of a shop.")
lawyer = Agent(model, instructions="You know the terms of the shop.")
summariser = Agent(model, instructions="You summarise chats.")


@desk.tool_plain
def find_order(customer: str) -> str:
    return f"The order of {customer} has left the warehouse."


@desk.tool_plain
async def ask_lawyer(question: str) -> str:
    result = await lawyer.run(question)
    return f"The lawyer says: {result.output}"


def compacted(name: str, history: list[ModelMessage]) -> list[ModelMessage]:
    if len(history) <= HISTORY_MESSAGES_MAX:
        return history
    summary = summariser.run_sync(f"Summarise the chat with {name}.", message_history=history)
    return [ModelRequest(parts=[UserPromptPart(f"So far: {summary.output}")])]


histories: dict[str, list[ModelMessage]] = {"Ada": [], "Bob": []}
for question in QUESTIONS:
    for name, history in histories.items():
        result = desk.run_sync(question.format(name=name), message_history=compacted(name, history))
        histories[name] = result.all_messages()
        print(result.output)
