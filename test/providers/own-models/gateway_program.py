"""A chat with a tool and streaming, by OpenAI's package. Reads its task and prints its messages."""

import json
import sys

from openai import OpenAI

task = json.load(sys.stdin)
client = OpenAI(base_url=task["baseURL"], api_key="none", max_retries=0)
parameters = {"type": "object", "properties": {"order": {"type": "string"}}}
tools = [{"type": "function", "function": {"name": "find_order", "parameters": parameters, "strict": True}}]
messages = [{"role": "system", "content": "You help the customers of a bicycle shop."}]
for question in task["questions"]:
    messages.append({"role": "user", "content": question})
    while messages[-1]["role"] != "assistant":
        with client.chat.completions.stream(model=task["model"], messages=messages, tools=tools) as stream:
            answer = stream.get_final_completion().choices[0].message
        messages.append(answer.to_dict())
        for call in answer.tool_calls or []:
            messages.append({"role": "tool", "tool_call_id": call.id, "content": task["result"]})
print(json.dumps(messages))
