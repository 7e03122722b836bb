"""Reports the model calls of the OpenAI Agents SDK: those that a wrapped model sees, and the others from the usage of
their run. None calibrates, as a prompt has the run's items beside the window."""

import uuid
import weakref
from collections import deque
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager, nullcontext
from dataclasses import replace
from typing import Any

lazy from pydantic_core import to_jsonable_python

from .._context import AsyncContext
from .usage import called_tools, report_usage

_metered: deque[tuple[str, int, int]] = deque(maxlen=10_000)
"""Context and counts of each call that a wrapped model has reported. A run's usage has no ids. A failed run never
claims its calls, so the oldest are dropped."""
_runs: dict[int, tuple[list[RunBill], int]] = {}
"""By the ``id`` of a run's usage, which its sub-agents share: their bills, and the first unreported call."""


class RunBill:
    def __init__(self, context: AsyncContext | None) -> None:
        """Without a context, nothing is sent."""
        self._context = context
        self._id = context.id if context else ""

    async def follow(self, wrapper: Any, version: int | None = None) -> None:
        """Reports a run's new calls. Those that it had when a session first saw it are from before a pause."""
        if wrapper is None:
            return
        key, calls = id(wrapper.usage), wrapper.usage.request_usage_entries
        if key not in _runs:
            weakref.finalize(wrapper.usage, _runs.pop, key)
        bills, first = _runs.get(key, ([], len(calls)))
        bills = bills if self in bills else [*bills, self]
        _runs[key] = bills, len(calls)
        for call in calls[first:]:
            counts = call.input_tokens, call.output_tokens
            if bill := next((each for each in bills if (each._id, *counts) in _metered), None):
                _metered.remove((bill._id, *counts))
            elif any(counts):
                # The calls before a sub-agent begins are its caller's.
                await (bills[0] if version is None else self)._send(call, version=version)

    def meter(self, target: Any, provider: str, name: str | None = None) -> Any:
        if not any(hasattr(target, each) for each in ("get_model", "get_response", "responses")):
            raise TypeError(f"meter got {target!r}. Pass a Model, a ModelProvider or an OpenAI client.")
        if hasattr(target, "get_model"):
            return _Proxy(target, get_model=lambda name: self.meter(target.get_model(name), provider, name))
        provider = provider or str(getattr(target, "base_url", None) or "")
        name = target.model if isinstance(getattr(target, "model", None), str) else name

        async def compact(**options: Any) -> Any:
            async with self._call(provider, options.get("model")) as responses:
                responses.append(await target.responses.compact(**options))
            return responses[0]

        async def get_response(*args: Any, **options: Any) -> Any:
            if settings := options.get("model_settings"):
                options["model_settings"] = replace(settings, preserve_raw_usage=True)
            async with self._call(provider, name, settings) as responses:
                responses.append(await target.get_response(*args, **options))
            return responses[0]

        async def stream_response(*args: Any, **options: Any) -> AsyncIterator[Any]:
            events, settings = target.stream_response(*args, **options), options.get("model_settings") or args[2]
            closing = aclosing(events) if hasattr(events, "aclose") else nullcontext()
            async with self._call(provider, name, settings) as responses, closing:
                async for event in events:
                    if hasattr(event, "response"):
                        responses.append(event.response)
                    yield event

        if not hasattr(target, "get_response"):
            return _Proxy(target, responses=_Proxy(target.responses, compact=compact))
        return _Proxy(target, get_response=get_response, stream_response=stream_response)

    @asynccontextmanager
    async def _call(self, provider: str, model: str | None, settings: Any = None) -> AsyncIterator[list[Any]]:
        """Reports the last state of a response that the block has added, however the block ends."""
        responses: list[Any] = []
        try:
            yield responses
        except BaseException as error:
            # A stop, or an answer that the SDK cannot use.
            if not isinstance(error, Exception) or type(error).__name__ == "ModelBehaviorError":
                responses.insert(0, None)
            raise
        finally:
            if responses:
                told = getattr(responses[-1], "__dict__", {})
                if usage := told.get("usage"):
                    _metered.append((self._id, usage.input_tokens, usage.output_tokens))
                # Only a stream of the Responses API tells its tier. Otherwise the requested one applies.
                asked = {
                    **(getattr(settings, "extra_args", None) or {}),
                    **(getattr(settings, "extra_body", None) or {}),
                }
                tier, model = told.get("service_tier") or asked.get("service_tier"), told.get("model") or model
                kinds = (str(getattr(item, "type", "")) for item in told.get("output") or ())
                tools = called_tools(kind for kind in kinds if kind.endswith("_call"))
                names = {"provider": provider, "model": model, "service_tier": tier}
                name = told.get("response_id") or told.get("id")
                await self._send(usage, name, told.get("raw_usage"), tools, **names)

    async def _send(
        self, usage: Any, name: str | None = None, raw: Any = None, tools: Any = None, **report: Any
    ) -> None:
        if self._context is not None:
            report["id"] = name if name and name != "__fake_id__" else uuid.uuid4().hex
            report["usage"] = usage and {**to_jsonable_python(usage), "raw": raw, **(tools or {})}
            await report_usage(self._context, **report, calibrate=False, outlives_cancel=True)


class _Proxy:
    """The target with some attributes replaced. The runner checks the class of a model."""

    def __init__(self, target: Any, **replaced: Any) -> None:
        vars(self).update(replaced, _target=target)

    def __getattr__(self, name: str) -> Any:
        return getattr(vars(self).get("_target"), name)

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        return self._target.__class__
