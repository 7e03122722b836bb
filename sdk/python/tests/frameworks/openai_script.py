"""OpenAI's Responses and Chat Completions behind a transport of httpx, streamed or not.

An answer follows from the seed and the request, so that equal requests get equal answers in any order.
"""

import base64
import hashlib
import json
import random
from collections import Counter
from collections.abc import Iterator

import httpx

from oracle import Call

from .model import Json

URL = "http://127.0.0.1/v1"
WORDS = ["order", "Größe", "注文", "🦙", '"quoted"', "line\nbreak", "<b>", "\\", '{"lc":1}']
PDF = "data:application/pdf;base64," + base64.b64encode(b"%PDF-1.4\n%%EOF\n").decode()
DONE = {"status": "completed"}


def words(dice: random.Random) -> str:
    return " ".join(dice.choices(WORDS, k=dice.choice([1, 3, 6, 12, 120])))


def image(dice: random.Random) -> str:
    """A large one becomes an attachment in the store."""
    pixels = dice.randbytes(70_000 if dice.random() < 0.03 else 40)
    return "data:image/png;base64," + base64.b64encode(b"\x89PNG\r\n\x1a\n" + pixels).decode()


class OpenAIScript:
    def __init__(self, seed: int) -> None:
        self.transport = httpx.MockTransport(self._answer)
        self.requests: list[Json] = []
        self.ledger: list[Call] = []
        self.faults: list[str] = []
        """Reasons for which OpenAI would have refused a request."""
        self._seed = seed
        self._repeats: Counter[str] = Counter()
        self._reasoning_of: dict[str, str] = {}
        self._later_calls: set[str] = set()

    def _answer(self, sent: httpx.Request) -> httpx.Response:
        request = json.loads(sent.content)
        self.faults += self._faults(request)
        # An intended difference: see the page of the Agents SDK.
        for item in request.get("input", ()):
            if item.get("id") in self._later_calls:
                del item["id"]
        self.requests.append(request)
        key = json.dumps(request, sort_keys=True)
        self._repeats[key] += 1
        name = hashlib.sha256(f"{self._seed} {key} {self._repeats[key]}".encode()).hexdigest()[:12]
        dice = random.Random(name)
        # If one of parallel nodes fails, LangGraph's threads decide whether the other is kept.
        if dice.random() < 0.03 and not request["model"].startswith("judge"):
            return httpx.Response(400, json={"error": {"message": "The provider fails."}})
        tokens = dice.randrange(2000, 9000), dice.randrange(1, 900), dice.choice([0, 1024]), dice.choice([0, 512])
        self.ledger.append(call := Call(request["model"], *tokens))
        if "messages" in request:
            return completion(request, dice, name, call)
        output = output_of(request, dice, name)
        if sent.url.path.endswith("/compact"):
            output = [{"type": "compaction", "id": f"cmp_{name}", "encrypted_content": name}]
        if output[0]["type"] == "reasoning":
            calls = [item["id"] for item in output if item["type"] == "function_call"]
            self._reasoning_of |= dict.fromkeys(calls, output[0]["id"])
            self._later_calls |= set(calls) - {output[1]["id"]}
        return response(request, output, name, call)

    def _faults(self, request: Json) -> Iterator[str]:
        items, messages = request.get("input", []), request.get("messages", [])
        ids = {item.get("id") for item in items}
        linked = [item for item in items if "call_id" in item]
        calls = [item["call_id"] for item in linked if not item["type"].endswith("_output")]
        calls += [call["id"] for message in messages for call in message.get("tool_calls") or ()]
        results = [item["call_id"] for item in linked if item["type"].endswith("_output")]
        results += [message["tool_call_id"] for message in messages if "tool_call_id" in message]
        if sorted(calls) != sorted(results):
            yield f"the calls {calls} have the results {results}"
        for item in items:
            if item.get("type") == "mcp_approval_response" and item["approval_request_id"] not in ids:
                yield f"{item['approval_request_id']} was approved without its request"
            if item.get("id") in self._reasoning_of and self._reasoning_of[item["id"]] not in ids:
                yield f"{item['id']} lacks its reasoning"


def tools_used(request: Json, dice: random.Random) -> list[Json]:
    tools, last = request.get("tools") or [], (request.get("input") or request["messages"])[-1]
    if not tools or dice.random() > (0.75 if last.get("role") == "user" else 0.3):
        return []
    return dice.sample(tools, min(len(tools), dice.choice([1, 1, 2, 3])))


def call_of(name: str, dice: random.Random) -> Json:
    return {"name": name, "arguments": json.dumps({} if name.startswith("transfer") else {"input": words(dice)})}


def item_of(tool: Json, name: str, dice: random.Random) -> Json:
    link = {"call_id": f"call_{name}", **DONE}
    match tool["type"]:
        case "function":
            return {"type": "function_call", "id": f"fc_{name}", **link, **call_of(tool["name"], dice)}
        case "shell":
            return {"type": "shell_call", "id": f"sh_{name}", **link, "action": {"commands": ["ls"]}}
        case "mcp":
            return {"type": "mcp_approval_request", "id": f"mcpr_{name}", "server_label": "shop", **call_of("a", dice)}
        case "image_generation":
            return {"type": "image_generation_call", "id": f"ig_{name}", **DONE, "result": image(dice).split(",")[1]}
    return {"type": "web_search_call", "id": f"ws_{name}", **DONE, "action": {"type": "search", "query": words(dice)}}


def output_of(request: Json, dice: random.Random, name: str) -> list[Json]:
    output: list[Json] = []
    if dice.random() < 0.6:
        summary = [{"type": "summary_text", "text": words(dice)}] * dice.randrange(2)
        secret = {"encrypted_content": name} if "reasoning.encrypted_content" in request.get("include", ()) else {}
        output.append({"type": "reasoning", "id": f"rs_{name}", "summary": summary, **secret})
    if (last := request["input"][-1]).get("approve"):
        link = {"approval_request_id": last["approval_request_id"], "server_label": "shop"}
        output.append({"type": "mcp_call", "id": f"mcp_{name}", **link, **call_of("a", dice), "output": words(dice)})
    used = [item_of(tool, f"{name}{index}", dice) for index, tool in enumerate(tools_used(request, dice))]
    served = [item for item in used if item["type"] in ("web_search_call", "image_generation_call")]
    calls = [item for item in used if item not in served]
    output += served
    if not calls or dice.random() < 0.3:
        source = {"type": "url_citation", "url": "https://example.com", "title": "A", "start_index": 0, "end_index": 1}
        content = [{"type": "output_text", "text": words(dice), "annotations": [source] * dice.randrange(2)}]
        output.append({"type": "message", "id": f"msg_{name}", "role": "assistant", **DONE, "content": content})
    return output + calls


def usage_of(call: Call, given: str, made: str) -> Json:
    return {
        f"{given}_tokens": call.input_tokens,
        f"{made}_tokens": call.output_tokens,
        "total_tokens": call.input_tokens + call.output_tokens,
        f"{given}_tokens_details": {"cached_tokens": call.cached_tokens, "cache_write_tokens": call.cache_write_tokens},
        f"{made}_tokens_details": {"reasoning_tokens": 0},
    }


def response(request: Json, output: list[Json], name: str, call: Call) -> httpx.Response:
    head = {"id": f"resp_{name}", "object": "response", "created_at": 1, "model": call.model}
    whole = {**head, **DONE, "output": output, "usage": usage_of(call, "input", "output")}
    if not request.get("stream"):
        return httpx.Response(200, json=whole)
    items = [{"type": "response.output_item.done", "output_index": i, "item": item} for i, item in enumerate(output)]
    created = {"type": "response.created", "response": {**head, "output": []}}
    return stream([created, *items, {"type": "response.completed", "response": whole}])


def completion(request: Json, dice: random.Random, name: str, call: Call) -> httpx.Response:
    calls = [
        {"index": i, "id": f"call_{name}{i}", "type": "function", "function": call_of(tool["function"]["name"], dice)}
        for i, tool in enumerate(tools_used(request, dice))
    ]
    message: Json = {"role": "assistant", "content": words(dice) if not calls or dice.random() < 0.3 else None}
    if calls:
        message["tool_calls"] = calls
    if dice.random() < 0.3:
        message["reasoning_content"] = words(dice)
    head = {"id": f"chatcmpl-{name}", "created": 1, "model": call.model}
    choice = {"index": 0, "finish_reason": "tool_calls" if calls else "stop"}
    usage = usage_of(call, "prompt", "completion")
    if not request.get("stream"):
        return httpx.Response(200, json={**head, "choices": [{**choice, "message": message}], "usage": usage})
    return stream([{**head, "choices": [{**choice, "delta": message}]}, {**head, "choices": [], "usage": usage}])


def stream(events: list[Json]) -> httpx.Response:
    text = "".join(f"data: {json.dumps(event)}\n\n" for event in events)
    return httpx.Response(200, headers={"content-type": "text/event-stream"}, text=text)
