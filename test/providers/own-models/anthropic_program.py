"""A chat with a tool and streaming, by Anthropic's package. Reads its task and prints its messages."""

import json
import sys

from anthropic import Anthropic

task = json.load(sys.stdin)
client = Anthropic(base_url=task["baseURL"], api_key="none", max_retries=0)
schema = {"type": "object", "properties": {"order": {"type": "string"}}}
settings = {
    "model": task["model"],
    "max_tokens": 100,
    "system": "You help the customers of a bicycle shop.",
    "tools": [{"name": "find_order", "input_schema": schema}],
}
messages = []
for question in task["questions"]:
    content = question
    while content:
        messages.append({"role": "user", "content": content})
        sent = messages if task["sendsHistory"] else messages[-1:]
        with client.messages.stream(messages=sent, **settings) as stream:
            answer = stream.get_final_message()
        messages.append({"role": "assistant", "content": answer.content})
        calls = [block for block in answer.content if block.type == "tool_use"]
        content = [{"type": "tool_result", "tool_use_id": call.id, "content": task["result"]} for call in calls]
print(json.dumps(messages, default=lambda block: block.to_dict()))
