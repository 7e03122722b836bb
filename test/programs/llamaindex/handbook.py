"""A chat with a handbook on LlamaIndex. Two employees take turns.

Each turn has other documents in its system prompt. Before each turn but the first, a side call
condenses the question. The memory is small, so old turns leave the requests.
"""

from llama_index.core.chat_engine import CondensePlusContextChatEngine
from llama_index.core.memory import ChatMemoryBuffer
from llama_index.core.retrievers import BaseRetriever
from llama_index.core.schema import NodeWithScore, QueryBundle, TextNode
from llama_index.llms.openai import OpenAI

MEMORY_TOKENS = 80
HANDBOOK = {
    "holidays": "Everybody has 30 days of holidays.",
    "travel": "Travel by train is paid in full.",
    "laptops": "Laptops are replaced after four years.",
    "parking": "Parking behind the office is free.",
    "training": "Each year has five days for training.",
}


class TopicRetriever(BaseRetriever):
    def _retrieve(self, query_bundle: QueryBundle) -> list[NodeWithScore]:
        pages = [page for topic, page in HANDBOOK.items() if topic in query_bundle.query_str]
        return [NodeWithScore(node=TextNode(text=page), score=1) for page in pages]


def start_chat() -> CondensePlusContextChatEngine:
    memory = ChatMemoryBuffer.from_defaults(token_limit=MEMORY_TOKENS)
    return CondensePlusContextChatEngine.from_defaults(
        TopicRetriever(), llm=OpenAI(model="gpt-4o"), memory=memory
    )


chats = {"Ada": start_chat(), "Bob": start_chat()}
for topic in HANDBOOK:
    for name, chat in chats.items():
        print(chat.chat(f"I am {name}. What are the rules for {topic}?"))
