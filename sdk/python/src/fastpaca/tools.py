"""A tool with which a model looks up what has left its window. Needs no package of a provider."""

from __future__ import annotations

import contextlib
import json
from typing import Any

from ._adapter import async_context
from ._blocking import Context
from ._context import AsyncContext
from ._errors import FastpacaError
from ._net import BlockingNet, run

_DESCRIPTION = (
    "Finds text in this whole conversation, also in earlier messages and tool results that are no "
    "longer shown. Returns the newest matching messages, each with the text around the match. "
    "Calls of this tool may match too."
)
_TEXT = "A short literal text, such as a name or an id. Case is ignored. Not a JSON key."
_TO_SEQ = "Ignores messages after this seq, to get older matches. null: the newest."
_USAGE = "Pass an object with q, a text, and to_seq, an integer or null."


class FindTool:
    """The tool for ``context.find``. It reads only this context, ``limit`` messages a call.

    ``openai`` (Chat Completions), ``openai_responses`` and ``anthropic`` are its definitions.
    """

    def __init__(
        self,
        context: Context | AsyncContext,
        *,
        name: str = "find_in_conversation",
        limit: int = 10,
    ) -> None:
        if not isinstance(limit, int) or limit < 1:
            raise ValueError(f"limit is {limit!r}. Pass an integer from 1.")
        self._context = async_context(context)
        transport = self._context._transport.over(BlockingNet())
        self._blocking = AsyncContext(transport, self._context.id, {})
        self._limit = limit
        schema = {
            "type": "object",
            "properties": {
                "q": {"type": "string", "description": _TEXT},
                "to_seq": {"type": ["integer", "null"], "description": _TO_SEQ},
            },
            # OpenAI's strict mode requires every property.
            "required": ["q", "to_seq"],
            "additionalProperties": False,
        }
        head = {"name": name, "description": _DESCRIPTION}
        definition = {**head, "parameters": schema, "strict": True}
        self.name = name
        self.openai: Any = {"type": "function", "function": definition}
        self.openai_responses: Any = {"type": "function", **definition}
        self.anthropic: Any = {**head, "input_schema": schema}

    def run(self, arguments: object) -> str:
        """Takes the model's input, as a dict or JSON. Wrong input gives a result with ``error``."""
        return json.dumps(run(self._answer(self._blocking, arguments)), ensure_ascii=False)

    async def arun(self, arguments: object) -> str:
        """The same as ``run``, for asynchronous programs."""
        return json.dumps(await self._answer(self._context, arguments), ensure_ascii=False)

    async def _answer(self, context: AsyncContext, arguments: object) -> dict[str, Any]:
        if isinstance(arguments, str):
            with contextlib.suppress(ValueError):
                arguments = json.loads(arguments)
        fields = arguments if isinstance(arguments, dict) else {}
        text, to_seq = fields.get("q"), fields.get("to_seq")
        if not isinstance(text, str) or not isinstance(to_seq, int | None):
            return {"error": _USAGE}
        try:
            return {"messages": await context.find(text, limit=self._limit, to_seq=to_seq)}
        except FastpacaError as error:
            if error.code == "context_not_found":
                return {"messages": []}
            if error.code == "invalid_request":
                return {"error": str(error)}
            raise
