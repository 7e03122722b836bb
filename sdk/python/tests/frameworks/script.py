"""Seeded answers for the local model, in the formats of Anthropic, Gemini and OpenAI's Responses.

An answer depends on its number and on the tools offered, so each play of a conversation gets the same.
"""

import base64
import json
import random
from collections.abc import Collection

from oracle import Call

from .model import Json

PNG = b"\x89PNG\r\n\x1a\n\xfb\xff\xfe"
WORDS = ["rain", "Grüße", "東京", "🚲", '"quoted"', "a\\b", "\n", "<b>", "1.0", "refund"]
ARGUMENTS = ["x", 'ü "\n']
STEPS_MAX = 3
"""Answers with calls in a row."""


def words(dice: random.Random) -> str:
    return " ".join(["Well", *dice.choices(WORDS, k=dice.choice([1, 5, 40]))])


class Script:
    """``alone``: tools that are never called beside others, as their effects would race."""

    def __init__(self, seed: int, alone: Collection[str]) -> None:
        self.seed, self.alone = seed, alone
        self.requests: list[Json] = []
        self.ledger: list[Call] = []
        self.faults: list[str] = []
        self._steps = 0

    def __call__(self, request: Json) -> Json:
        self.requests.append(request)
        if fault := fault_of(request):
            self.faults.append(f"request {len(self.requests) - 1}: {fault}")
        dice = random.Random(f"{self.seed} {len(self.requests)}")
        assert dice.random() > 0.05, "the provider fails"
        calls = self._calls(dice, request)
        size = len(json.dumps(request)) // 4
        usage = Call(None, size, dice.randrange(5, 50), dice.choice([0, size // 2]))
        if "contents" in request:
            return self._gemini(dice, calls, usage)
        return (self._claude if "messages" in request else self._openai)(dice, calls, usage)

    def _calls(self, dice: random.Random, request: Json) -> list[Json]:
        tools = [each for tool in request.get("tools", []) for each in tool.get("functionDeclarations", [tool])]
        tools = [tool for tool in tools if "name" in tool and tool["name"] != "web_search"]
        count = min(len(tools), dice.choice([0, 0, 1, 1, 1, 3])) if self._steps < STEPS_MAX else 0
        chosen = dice.sample(tools, count)
        chosen = [tool for tool in chosen if tool["name"] in self.alone][:1] or chosen
        self._steps = self._steps + 1 if chosen else 0
        return [
            {"id": self._id("call", index), "name": tool["name"], "args": arguments_for(dice, tool)}
            for index, tool in enumerate(chosen)
        ]

    def _id(self, prefix: str, index: int = 0) -> str:
        return f"{prefix}_{len(self.requests)}_{index}"

    def _claude(self, dice: random.Random, calls: list[Json], usage: Call) -> Json:
        usage = usage._replace(model="claude-sonnet-4-6", cache_write_tokens=dice.choice([0, 7]))
        self.ledger.append(usage)
        blocks: list[Json] = []
        if dice.random() < 0.5:
            blocks.append({"type": "thinking", "thinking": words(dice), "signature": self._id("sig")})
        if "web_search" in json.dumps(self.requests[-1].get("tools")) and dice.random() < 0.25:
            page = {"type": "web_search_result", "url": "https://example.com", "title": "A", "encrypted_content": "e"}
            blocks.append(
                {"type": "server_tool_use", "id": self._id("srvtoolu"), "name": "web_search", "input": {"query": "a"}}
            )
            blocks.append({"type": "web_search_tool_result", "tool_use_id": self._id("srvtoolu"), "content": [page]})
        if dice.random() < (0.3 if calls else 0.95):
            blocks.append({"type": "text", "text": words(dice)})
        blocks += [
            {"type": "tool_use", "id": call["id"], "name": call["name"], "input": call["args"]} for call in calls
        ]
        return {
            "type": "message",
            "id": self._id("msg"),
            "role": "assistant",
            "model": usage.model,
            "content": blocks,
            "stop_reason": "tool_use" if calls else "end_turn",
            "usage": {
                "input_tokens": usage.input_tokens - usage.cached_tokens - usage.cache_write_tokens,
                "cache_read_input_tokens": usage.cached_tokens,
                "cache_creation_input_tokens": usage.cache_write_tokens,
                "output_tokens": usage.output_tokens,
            },
        }

    def _gemini(self, dice: random.Random, calls: list[Json], usage: Call) -> Json:
        self.ledger.append(usage._replace(model="gemini-3-flash-preview"))
        parts: list[Json] = []
        if dice.random() < 0.5:
            parts.append({"text": words(dice), "thought": True})
        if dice.random() < 0.15:
            parts.append({"executableCode": {"language": "PYTHON", "code": "print(1)"}})
            parts.append({"codeExecutionResult": {"outcome": "OUTCOME_OK", "output": "1"}})
        if dice.random() < 0.1:
            parts.append({"inlineData": {"mimeType": "image/png", "data": base64.b64encode(PNG).decode()}})
        own = [{"functionCall": call} for call in calls] or [{"text": words(dice)}]
        own[0]["thoughtSignature"] = "+//+"
        return {
            "candidates": [{"content": {"role": "model", "parts": parts + own}, "finishReason": "STOP"}],
            "modelVersion": "gemini-3-flash-preview",
            "responseId": self._id("response"),
            "usageMetadata": {
                "promptTokenCount": usage.input_tokens,
                "cachedContentTokenCount": usage.cached_tokens,
                "candidatesTokenCount": usage.output_tokens - 2,
                "thoughtsTokenCount": 2,
            },
        }

    def _openai(self, dice: random.Random, calls: list[Json], usage: Call) -> Json:
        self.ledger.append(usage._replace(model="gpt-5"))
        items: list[Json] = []
        if dice.random() < 0.5:
            summary = [{"type": "summary_text", "text": words(dice)}] * dice.randrange(3)
            items.append({"type": "reasoning", "id": self._id("rs"), "summary": summary, "encrypted_content": "e"})
        if dice.random() < 0.2:
            action = {"type": "search", "query": "a"}
            items.append({"type": "web_search_call", "id": self._id("ws"), "status": "completed", "action": action})
        for call in calls:
            link = {"id": f"fc_{call['id']}", "call_id": call["id"], "name": call["name"]}
            items.append({"type": "function_call", **link, "arguments": json.dumps(call["args"])})
        if not calls:
            content = [{"type": "output_text", "text": words(dice), "annotations": []}]
            items.append({"type": "message", "id": self._id("msg"), "role": "assistant", "content": content})
        return {
            "id": self._id("resp"),
            "object": "response",
            "created_at": 1,
            "model": "gpt-5",
            "status": "completed",
            "output": items,
            "usage": {
                "input_tokens": usage.input_tokens,
                "input_tokens_details": {"cached_tokens": usage.cached_tokens},
                "output_tokens": usage.output_tokens,
                "output_tokens_details": {"reasoning_tokens": 2},
                "total_tokens": usage.input_tokens + usage.output_tokens,
            },
        }


def arguments_for(dice: random.Random, tool: Json) -> Json:
    schema = next((value for value in tool.values() if isinstance(value, dict) and "properties" in value), {})
    fields = schema.get("properties", {}).items()
    return {name: dice.choice(field.get("enum", ARGUMENTS)) for name, field in fields}


def fault_of(request: Json) -> str | None:
    """A reason for which the provider would refuse the request."""
    messages = request.get("contents") or request.get("messages") or request.get("input")
    if not messages:
        return "no messages"
    if messages[0].get("role") in ("assistant", "model"):
        return "the model speaks first"
    calls = set()
    for message in messages:
        content = message.get("parts") or message.get("content")
        for part in content if isinstance(content, list) else [message]:
            if part.get("type") in ("tool_use", "function_call") or "functionCall" in part:
                calls.add(part.get("functionCall", {}).get("name") or part.get("call_id") or part["id"])
            elif part.get("type") in ("tool_result", "function_call_output") or "functionResponse" in part:
                if (part.get("tool_use_id") or part.get("call_id") or part["functionResponse"]["name"]) not in calls:
                    return "a result without its call"
    return None
