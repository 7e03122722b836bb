"""Reports the model calls of a run of Pydantic AI, with rejected and stopped ones."""

from __future__ import annotations

from asyncio import CancelledError
from typing import Any
from uuid import uuid4

import anyio
from pydantic_ai import AgentRunResult, ModelResponse, RunContext
from pydantic_ai.capabilities import AbstractCapability, WrapModelRequestHandler, WrapRunHandler
from pydantic_ai.models import ModelRequestContext
from pydantic_core import to_jsonable_python

from .._context import AsyncContext
from .usage import report_usage


class Meter(AbstractCapability[Any]):
    _billed: AsyncContext | None = None
    """A subclass sets it when a request goes to the model."""
    _window_version: int | None = None
    _is_window = False
    _unanswered: ModelResponse | None = None

    @classmethod
    def get_serialization_name(cls) -> None:
        return None

    async def wrap_run(self, ctx: RunContext[Any], *, handler: WrapRunHandler) -> AgentRunResult[Any]:
        try:
            return await handler()
        except CancelledError:
            await self._report([self._unanswered] if self._unanswered else [])
            raise

    async def wrap_model_request(
        self, ctx: RunContext[Any], *, request_context: ModelRequestContext, handler: WrapModelRequestHandler
    ) -> ModelResponse:
        self._billed = self._unanswered = None
        try:
            return await handler(request_context)
        except CancelledError:
            unanswered = ModelResponse([], model_name=request_context.model.model_name)
            if not getattr(request_context, "_usage_responses", True):
                await self._report([unanswered])
            elif not _answers(request_context):
                # A stream is also cancelled if the provider refuses it. Only the end of the run tells a stop.
                self._unanswered = unanswered
            raise
        finally:
            await self._report([*_rejected(request_context), *_answers(request_context)])

    async def _report(self, calls: list[ModelResponse]) -> None:
        if self._billed is None:
            return
        for call in calls:
            has_passes = any(part.part_kind in ("builtin-tool-call", "compaction") for part in call.parts)
            # Programs reach other providers through the packages of these two.
            url = call.provider_url if call.provider_name in ("openai", "anthropic") else None
            with anyio.CancelScope(shield=True):
                await report_usage(
                    self._billed,
                    id=call.provider_response_id or uuid4().hex,
                    provider=call.pricing_provider or url or call.provider_name,
                    model=call.model_name,
                    service_tier=(call.provider_details or {}).get("service_tier"),
                    usage=to_jsonable_python(call.usage) if call.usage.total_tokens else None,
                    version=self._window_version,
                    # Mocks report one token for any prompt.
                    calibrate=self._is_window and len(calls) == 1 and not has_passes and call.usage.input_tokens > 1,
                    outlives_cancel=True,
                )


def _answers(request: ModelRequestContext) -> list[ModelResponse]:
    # Only this private ledger has every billed response: no hook sees one that another hook rejects.
    # A version that lacks it gets one unmeasured call.
    ledger = getattr(request, "_usage_responses", [ModelResponse([], provider_response_id=uuid4().hex)])
    return [each for each in ledger if each.parts or each.provider_response_id or each.usage.total_tokens]


def _rejected(request: ModelRequestContext) -> list[ModelResponse]:
    attempts = [each for answer in getattr(request, "_usage_responses", ()) for each in answer.failed_attempts or ()]
    return [
        ModelResponse([], usage=attempt.usage, model_name=attempt.model_name, provider_name=attempt.provider_name)
        for attempt in (*getattr(request, "_usage_attempts", ()), *attempts)
        if attempt.usage
    ]
