"""Renders requests through chat templates as transformers and vLLM do, and reports what fails.

Reads {"requests": {DIALECT: [messages, ...]}, "marks": [[mark, ...], ...], "runs": [[FILE, DIALECT], ...]}.
Prints for each run how many requests were judged, and the first fault. What a template refuses or
loses in a plain chat is no fault: probes find that out.
"""

import json
import re
import sys
from datetime import datetime
from functools import cache
from pathlib import Path

from jinja2 import TemplateError, nodes
from jinja2.ext import Extension
from jinja2.sandbox import ImmutableSandboxedEnvironment

PARAMETERS = {"type": "object", "properties": {"mark": {"type": "string", "description": "A mark."}}, "required": []}
TOOLS = [{"type": "function", "function": {"name": "look_up", "description": "Looks up.", "parameters": PARAMETERS}}]


class Generation(Extension):
    """transformers marks the assistant's text with this tag, for training."""

    tags = {"generation"}

    def parse(self, parser):
        next(parser.stream)
        return nodes.Scope(parser.parse_statements(("name:endgeneration",), drop_needle=True))


def refuse(message):
    raise TemplateError(message)


environment = ImmutableSandboxedEnvironment(
    trim_blocks=True, lstrip_blocks=True, extensions=[Generation, "jinja2.ext.loopcontrols"]
)
environment.filters["tojson"] = lambda value, ensure_ascii=False, **rest: json.dumps(
    value, ensure_ascii=ensure_ascii, **rest
)
environment.globals |= {"raise_exception": refuse, "strftime_now": datetime(2026, 1, 1).strftime}


def say(role, content, **rest):
    return {"role": role, "content": content, **rest}


def step(content, **rest):
    call = {"name": "look_up", "arguments": '{"mark": "[input:0]"}'}
    calls = [{"id": "abcDEF123", "type": "function", "function": call}]
    return [say("assistant", content, tool_calls=calls, **rest), say("tool", "[result:0]", tool_call_id="abcDEF123")]


ASK, ANSWER, AGAIN = say("user", "[user:0]"), say("assistant", "[answer:0]"), say("user", "[user:1]")
PICTURE = [{"type": "text", "text": "[user:0]"}, {"type": "image_url", "image_url": {"url": "data:,"}}]
# A template that fails one of these cannot take requests with that feature.
FEATURES = {
    "chat": [ASK, ANSWER, AGAIN],
    "system": [say("system", "[system:0]"), ASK, ANSWER, AGAIN],
    "tools": [ASK, *step(None), ANSWER, AGAIN],
    "images": [say("user", PICTURE), ANSWER, AGAIN],
}
# Or it may only lose one kind of text.
KINDS = [
    ("system", [say("system", "[system:0]"), ASK, *step(None)]),
    ("aside", [ASK, *step("[aside:0]"), ANSWER, AGAIN]),
    ("thought", [ASK, *step(None, reasoning_content="[thought:0]"), ANSWER, AGAIN]),
    ("thought", [ASK, {**ANSWER, "reasoning_content": "[thought:0]"}, AGAIN]),
]


def features_of(messages):
    parts = [part for m in messages if isinstance(m.get("content"), list) for part in m["content"]]
    present = {
        "chat": True,
        "system": messages[0]["role"] == "system",
        "tools": any(m.get("tool_calls") for m in messages),
        "images": any(part["type"] == "image_url" for part in parts),
    }
    return {feature for feature, is_present in present.items() if is_present}


class Template:
    def __init__(self, file):
        self.takes_parts = True
        self.parses_arguments = True
        try:
            self.template = environment.from_string(Path(file).read_text())
        except TemplateError:
            self.lacks = set(FEATURES)
            return
        self.takes_parts = self.passes(FEATURES["images"]) and "'type'" not in self.render(FEATURES["images"])
        self.parses_arguments = self.passes(FEATURES["tools"])
        self.lacks = {feature for feature, chat in FEATURES.items() if not self.passes(chat)}
        self.loses = {kind for kind, chat in KINDS if not self.passes(chat)}

    def passes(self, messages):
        return self.fault(messages, re.findall(r"\[[a-z]+:\d+\]", json.dumps(messages))) is None

    def fault(self, messages, marks):
        try:
            prompt = self.render(messages)
        except Exception as error:
            return f"raises {error!r}"
        lost = [mark for mark in marks if mark not in prompt]
        return f"loses {' '.join(lost)}" if lost else None

    def render(self, messages):
        tools = {"tools": TOOLS} if "tools" in features_of(messages) else {}
        messages = [self.prepared(message) for message in messages]
        return self.template.render(
            messages=messages, add_generation_prompt=True, bos_token="<s>", eos_token="</s>", **tools
        )

    def prepared(self, message):
        content = message.get("content") or ""
        if isinstance(content, list) and self.takes_parts:
            content = [{"type": "image"} if part["type"] == "image_url" else part for part in content]
        elif isinstance(content, list):
            content = "\n".join(part.get("text", "<image>") for part in content)
        message = {**message, "content": content}
        if "tool_calls" in message and self.parses_arguments:
            message["tool_calls"] = [
                {**call, "function": {**call["function"], "arguments": json.loads(call["function"]["arguments"])}}
                for call in message["tool_calls"]
            ]
        return message


def judge(template, requests, marks):
    judged = 0
    for messages, wanted in zip(requests, marks, strict=True):
        if features_of(messages) & template.lacks:
            continue
        judged += 1
        prompt = json.dumps(messages[0]) if messages[0]["role"] == "system" else ""
        kinds = {mark: "system" if mark in prompt else mark[1:].split(":")[0] for mark in wanted}
        fault = template.fault(messages, [mark for mark in wanted if kinds[mark] not in template.loses])
        if fault is not None:
            return {"judged": judged, "lacks": sorted(template.lacks), "fault": f"{fault} in {json.dumps(messages)}"}
    return {"judged": judged, "lacks": sorted(template.lacks), "fault": None}


given = json.load(sys.stdin)
template_of = cache(Template)
print(json.dumps([judge(template_of(file), given["requests"][name], given["marks"]) for file, name in given["runs"]]))
