"""Reports the model calls of a run of Pydantic AI, with rejected and stopped ones."""

# At run time, Pydantic AI's AgentNode is a string, so AgentNode[Any] cannot be evaluated.
from __future__ import annotations

from asyncio import CancelledError
from copy import copy
from typing import Any, NamedTuple, Self
from uuid import uuid4

import anyio
from pydantic_ai import AgentRunResult, FallbackExceptionGroup, ModelAPIError, ModelMessage, ModelResponse, RunContext
from pydantic_ai.capabilities import AbstractCapability, AgentNode, WrapModelRequestHandler, WrapRunHandler
from pydantic_ai.exceptions import SkipModelRequest
from pydantic_ai.models import ModelRequestContext
from pydantic_core import to_jsonable_python

from .._context import AsyncContext
from .usage import UNFINISHED, called_tools, price_modes, report_usage


class Ended(NamedTuple):
    request: ModelRequestContext
    outcome: ModelResponse | BaseException
    growth: Any
    """Increase of the run's usage during the request."""
    history: list[ModelMessage]
    length: int
    """The framework appends a stopped or retried response to the history only after the request has ended."""


class Meter(AbstractCapability[Any]):
    """Uses hooks only: durable agents refuse a capability that wraps their model."""

    def __init__(self) -> None:
        self._billed: AsyncContext | None = None
        """A subclass sets it when a request goes to the model."""
        self._window_version: int | None = None
        self._is_window = False
        self._ended: Ended | None = None

    @classmethod
    def get_serialization_name(cls) -> None:
        return None

    async def for_run(self, ctx: RunContext[Any]) -> Self:
        return copy(self)

    async def wrap_run(self, ctx: RunContext[Any], *, handler: WrapRunHandler) -> AgentRunResult[Any]:
        # Concurrent runs may add to a usage that was passed in.
        self._owns_usage = not ctx.usage.requests
        try:
            return await handler()
        except CancelledError:
            await self._report(is_cancelled=True)
            raise
        finally:
            await self._report()

    async def before_node_run(self, ctx: RunContext[Any], *, node: AgentNode[Any]) -> AgentNode[Any]:
        await self._report()
        return node

    async def wrap_model_request(
        self, ctx: RunContext[Any], *, request_context: ModelRequestContext, handler: WrapModelRequestHandler
    ) -> ModelResponse:
        self._billed, before = None, copy(ctx.usage)
        outcome: ModelResponse | BaseException
        try:
            return (outcome := await handler(request_context))
        except BaseException as error:
            outcome = error
            raise
        finally:
            self._ended = Ended(request_context, outcome, ctx.usage - before, ctx.messages, len(ctx.messages))
            # A cancelled request that does not stream ends after its run.
            if isinstance(outcome, CancelledError) and not request_context.streaming:
                await self._report(is_cancelled=True)

    async def _report(self, *, is_cancelled: bool = False) -> None:
        ended, self._ended = self._ended, None
        if ended is None or self._billed is None:
            return
        calls = _listed_calls(ended) or self._hidden_calls(ended, is_cancelled)
        for call in calls:
            kinds = {part.part_kind for part in call.parts}
            is_one_pass = len(calls) == 1 and bool(kinds) and not kinds & {"builtin-tool-call", "compaction"}
            # Programs reach other providers through the packages of these two.
            url = call.provider_url if call.provider_name in ("openai", "anthropic") else None
            details = call.provider_details or {}
            modes = price_modes(details)
            tools = called_tools(part.tool_name for part in call.parts if part.part_kind == "builtin-tool-call")
            # A whole response that crosses a limit of the run is interrupted too.
            ending = UNFINISHED if call.state in ("incomplete", "interrupted") and not call.finish_reason else {}
            with anyio.CancelScope(shield=True):
                await report_usage(
                    self._billed,
                    id=call.provider_response_id or uuid4().hex,
                    provider=call.pricing_provider or url or call.provider_name,
                    model=call.model_name,
                    service_tier=details.get("service_tier"),
                    usage=to_jsonable_python(call.usage) | modes | tools | ending if call.usage.total_tokens else None,
                    version=self._window_version,
                    # Mocks report one token for any prompt.
                    calibrate=self._is_window and is_one_pass and call.usage.input_tokens > 1,
                    outlives_cancel=True,
                )

    def _hidden_calls(self, ended: Ended, is_cancelled: bool) -> list[ModelResponse]:
        """A response that another hook has dropped shows only in the run's usage, and a stopped call nowhere."""
        model, outcome, growth = ended.request.model, ended.outcome, ended.growth
        call = ModelResponse([], model_name=model.model_name, provider_name=model.system, provider_url=model.base_url)
        if growth.total_tokens and self._owns_usage and not growth.requests:
            call.usage = growth
            if isinstance(outcome, CancelledError):
                call.state = "interrupted"
            return [call]
        if isinstance(outcome, CancelledError):
            # A stream is also cancelled if the provider refuses it. Only the end of the run tells a stop.
            return [call] if is_cancelled else []
        return [call] if growth.total_tokens and not isinstance(outcome, ModelAPIError | FallbackExceptionGroup) else []


def _listed_calls(ended: Ended) -> list[ModelResponse]:
    # A response that continues a suspended one includes its usage, which an earlier run has reported.
    if any(isinstance(last, ModelResponse) and last.usage.total_tokens for last in ended.request.messages[-1:]):
        return []
    # A hook gave its own response, for example from a cache.
    if isinstance(ended.outcome, SkipModelRequest):
        return []
    # A response that a hook has made up names no model.
    found = [each for each in (ended.outcome, *ended.history[ended.length :]) if isinstance(each, ModelResponse)]
    answers = [each for each in found[:1] if each.model_name]
    attempts = [attempt for answer in answers for attempt in answer.failed_attempts or ()]
    rejected = [
        ModelResponse([], usage=attempt.usage, model_name=attempt.model_name, provider_name=attempt.provider_name)
        for attempt in (ended.outcome.attempts if isinstance(ended.outcome, FallbackExceptionGroup) else attempts)
        if attempt.usage
    ]
    return rejected + [each for each in answers if each.parts or each.provider_response_id or each.usage.total_tokens]
