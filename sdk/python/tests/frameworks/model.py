"""A local model with the APIs of Anthropic and Gemini. It remembers names, and calls the tool
``weather`` when asked for it. Like Claude, it refuses unpaired calls and outdated thinking."""

import hashlib
import json
import re
import threading
import unittest
import uuid
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

Json = dict[str, Any]


class Model(ThreadingHTTPServer):
    # The default of 5 is below the runs that tests start at once.
    request_queue_size = 128

    def __init__(self, test: unittest.TestCase, *, thinks: bool = False) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.thinks = thinks
        self.requests: list[Json] = []
        self.on_request: Callable[[], object] = lambda: None
        self.answer: Callable[[Json], Json] = lambda request: (
            gemini(request) if "contents" in request else claude(request, self.thinks)
        )
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()
        test.addCleanup(self.server_close)
        test.addCleanup(self.shutdown)

    @property
    def last(self) -> str:
        return json.dumps(self.requests[-1])


class Handler(BaseHTTPRequestHandler):
    server: Model
    disable_nagle_algorithm = True

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["content-length"])))
        self.server.requests.append(request)
        try:
            self.server.on_request()
            answer = self.server.answer(request)
        except AssertionError as error:
            return self.reply(400, "application/json", json.dumps({"error": {"message": str(error)}}))
        if "alt=sse" in self.path:
            return self.reply(200, "text/event-stream", "".join(f"data: {json.dumps(c)}\n\n" for c in chunks(answer)))
        if not request.get("stream"):
            return self.reply(200, "application/json", json.dumps(answer))
        frames = (f"event: {event['type']}\ndata: {json.dumps(event)}\n\n" for event in events(answer))
        self.reply(200, "text/event-stream", "".join(frames))

    def reply(self, status: int, media_type: str, body: str) -> None:
        self.send_response(status)
        self.send_header("content-type", media_type)
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_: Any) -> None:
        pass


def text_for(conversation: object) -> str:
    text = json.dumps(conversation)
    name = next(iter(re.findall(r"My name is (\w+)", text)), "unknown")
    return f"Your name is {name}." if "What is my name?" in text else f"Hello {name}!"


def gemini(request: Json) -> Json:
    contents = request["contents"]
    assert contents[0]["role"] == "user", "the user must speak first"
    part: Json = {"text": text_for(contents)}
    if "Weather?" in json.dumps(contents[-1]):
        part = {"functionCall": {"name": "weather", "args": {}}, "thoughtSignature": "+//+"}
    return {"candidates": [{"content": {"role": "model", "parts": [part]}, "finishReason": "STOP"}]}


def claude(request: Json, thinks: bool) -> Json:
    before: list[Json] = []
    open_calls: set[str] = set()
    for message in request["messages"]:
        content = message["content"]
        for block in [{"type": "text", "text": content}] if isinstance(content, str) else content:
            if block["type"] == "tool_use":
                open_calls.add(block["id"])
            elif block["type"] == "tool_result":
                assert block["tool_use_id"] in open_calls, "result without its call"
                open_calls.remove(block["tool_use_id"])
            else:
                assert not open_calls, "call without its result"
            if block["type"] == "thinking":
                assert block["signature"] == signature(before), "outdated thinking"
            before.append({name: value for name, value in block.items() if name != "cache_control"})
    blocks: list[Json] = [{"type": "thinking", "thinking": "Hm.", "signature": signature(before)}] * thinks
    if calls := "Weather?" in before[-1].get("text", ""):
        blocks.append({"type": "tool_use", "id": uuid.uuid4().hex, "name": "weather", "input": {}})
    else:
        blocks.append({"type": "text", "text": text_for(before)})
    return {
        "type": "message",
        "id": f"msg_{uuid.uuid4().hex}",
        "role": "assistant",
        "model": request["model"],
        "content": blocks,
        "stop_reason": "tool_use" if calls else "end_turn",
        "usage": {"input_tokens": 1, "output_tokens": 1},
    }


def signature(blocks: list[Json]) -> str:
    return hashlib.sha256(json.dumps(blocks, sort_keys=True).encode()).hexdigest()


def events(answer: Json) -> Iterator[Json]:
    yield {"type": "message_start", "message": {**answer, "content": [], "stop_reason": None}}
    for index, block in enumerate(answer["content"]):
        start = {**block, "text": ""} if "text" in block else block
        yield {
            "type": "content_block_start",
            "index": index,
            "content_block": start | ({"input": {}} if "input" in block else {}),
        }
        if block.get("input"):
            delta = {"type": "input_json_delta", "partial_json": json.dumps(block["input"])}
            yield {"type": "content_block_delta", "index": index, "delta": delta}
        if "text" in block:
            yield {"type": "content_block_delta", "index": index, "delta": {**block, "type": "text_delta"}}
        yield {"type": "content_block_stop", "index": index}
    yield {"type": "message_delta", "delta": {"stop_reason": answer["stop_reason"]}, "usage": answer["usage"]}
    yield {"type": "message_stop"}


def chunks(answer: Json) -> Iterator[Json]:
    """Gemini's stream: a chunk for each part."""
    for part in answer["candidates"][0]["content"]["parts"][:-1]:
        yield {**answer, "candidates": [{"content": {"role": "model", "parts": [part]}}]}
    candidate = answer["candidates"][0]
    yield {
        **answer,
        "candidates": [{**candidate, "content": {"role": "model", "parts": candidate["content"]["parts"][-1:]}}],
    }
