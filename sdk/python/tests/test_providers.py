"""Messages as the SDKs of OpenAI, Google and AWS hand them over, and windows as they take them."""

import unittest
import warnings
from typing import Any

from google.genai import types
from openai.types.chat import ChatCompletionMessage

from fastpaca import Client

# Above the size from which a file is stored apart. Its base64 has "+" and "/".
PNG = b"\x89PNG\r\n\x1a\n\0" + bytes(range(256)) * 400


class ProvidersTest(unittest.TestCase):
    def setUp(self) -> None:
        self.client = self.enterContext(Client())

    def test_answers_of_chat_completions_are_taken_as_objects(self) -> None:
        answer = {"role": "assistant", "content": "Hi", "reasoning_content": "Hm."}
        chat = self.client.context(self.id())
        chat.append([ChatCompletionMessage(role="assistant"), ChatCompletionMessage.model_validate(answer)])
        self.assertEqual(chat.window(for_="openai")["messages"], [answer])
        self.assertEqual(chat.window(for_="openai", dialect="qwen")["dialect"], "qwen")

    def test_contents_of_gemini_return_as_they_came(self) -> None:
        call = types.FunctionCall(name="find", args={"user_id": None})
        contents = [
            types.Content(role="user", parts=[types.Part.from_bytes(data=PNG, mime_type="image/png")]),
            types.Content(role="model", parts=[types.Part(function_call=call, thought_signature=b"\xfb\xff\xfe")]),
            types.Content(role="user", parts=[types.Part.from_function_response(name="find", response={"a_b": 1})]),
        ]
        forms: dict[str, list[Any]] = {
            "objects": contents,
            "dumps": [content.model_dump() for content in contents],
            "json": [content.model_dump(mode="json") for content in contents],
        }
        for name, (first, *rest) in forms.items():
            with self.subTest(name):
                chat = self.client.context(f"{self.id()}.{name}")
                chat.append(first)
                window = chat.append(rest, window={"for": "gemini"})["window"]
                self.assertEqual([types.Content.model_validate(each) for each in window["contents"]], contents)

    def test_messages_of_bedrock_return_with_their_bytes(self) -> None:
        image = {"image": {"format": "png", "source": {"bytes": PNG}}}
        call = {"toolUse": {"toolUseId": "a", "name": "find", "input": {"bytes": "text"}}}
        messages: list[dict[str, Any]] = [
            {"role": "user", "content": [{"text": "Look"}, image]},
            {"role": "assistant", "content": [{"reasoningContent": {"redactedContent": b"\xfb\xff"}}, call]},
            {"role": "user", "content": [{"toolResult": {"toolUseId": "a", "content": [image]}}]},
        ]
        chat = self.client.context(self.id())
        self.assertEqual(chat.append(messages, window={"for": "bedrock"})["window"]["messages"], messages)
        self.assertEqual(chat.window(for_="bedrock")["messages"], messages)

    def test_bytes_of_bedrock_are_decoded_from_both_alphabets_without_a_warning(self) -> None:
        self.enterContext(warnings.catch_warnings(action="error", category=FutureWarning))
        for index, text in enumerate(("+/8=", "+/8", "-_8=", "-_8")):
            with self.subTest(text):
                chat = self.client.context(f"{self.id()}.{index}")
                answer = [{"reasoningContent": {"redactedContent": text}}, {"text": "Hi"}]
                chat.append([{"role": "user", "content": "Hello"}, {"role": "assistant", "content": answer}])
                reasoning, _ = chat.window(for_="bedrock")["messages"][1]["content"]
                self.assertEqual(reasoning, {"reasoningContent": {"redactedContent": b"\xfb\xff"}})
