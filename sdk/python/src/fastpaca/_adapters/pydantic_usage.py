"""Reports the model calls of a run of Pydantic AI, with rejected and interrupted ones."""

from __future__ import annotations

import logging
from dataclasses import dataclass, field
from functools import cache
from typing import Any, NamedTuple

from pydantic_ai.models import ModelRequestContext
from pydantic_ai.usage import RequestUsage

from .._context import AsyncContext
from .usage import report_usage


@dataclass
class Bill:
    """Shared by a run and the agents in its tools. Equal reports count once, so further calls take a step."""

    context: AsyncContext
    is_on: bool = True
    steps: int = 0


class Call(NamedTuple):
    model: str | None
    usage: RequestUsage
    is_one_pass: bool


@dataclass
class Requests:
    bill: Bill
    _unreported: list[tuple[ModelRequestContext, int | None, bool]] = field(default_factory=list)

    def add(self, request: ModelRequestContext, version: int | None, *, is_window: bool) -> None:
        """``version``: of the window that was read. ``is_window``: it is sent unchanged."""
        if self.bill.is_on:
            self._unreported.append((request, version, is_window))

    async def report(self, *, is_last: bool = True) -> None:
        """``is_last``: the run has ended. Before that, ``run_stream`` may still read the newest request's response."""
        while self._unreported:
            if not is_last and len(self._unreported) == 1 and not _ledger(self._unreported[0][0], "_usage_responses"):
                return
            request, version, is_window = self._unreported.pop(0)
            calls = _calls_of(request)
            for index, (model, usage, is_one_pass) in enumerate(calls):
                is_further = index > 0 or version is None
                self.bill.steps += is_further
                await report_usage(
                    self.bill.context,
                    version=version,
                    input_tokens=usage.input_tokens,
                    output_tokens=usage.output_tokens,
                    cached_tokens=usage.cache_read_tokens,
                    cache_write_tokens=usage.cache_write_tokens,
                    model=model,
                    step=self.bill.steps if is_further else 0,
                    # Mocks report one token for any prompt.
                    calibrate=is_window and is_one_pass and len(calls) == 1 and usage.input_tokens > 1,
                )


def _calls_of(request: ModelRequestContext) -> list[Call]:
    # Only this private ledger has every billed response: no hook sees one that another hook rejects.
    responses = _ledger(request, "_usage_responses")
    attempts = [*_ledger(request, "_usage_attempts")]
    attempts += [attempt for response in responses for attempt in response.failed_attempts or ()]
    calls = [Call(attempt.model_name, attempt.usage, False) for attempt in attempts if attempt.usage]
    for response in responses:
        has_passes = any(part.part_kind in ("builtin-tool-call", "compaction") for part in response.parts)
        calls.append(Call(response.model_name, response.usage, not has_passes))
    return calls


def _ledger(request: ModelRequestContext, name: str) -> Any:
    if not hasattr(request, name):
        _log_absent_ledger()
    return getattr(request, name, ())


@cache
def _log_absent_ledger() -> None:
    logging.getLogger("fastpaca").warning(
        "Model calls are missing from the costs: this version of Pydantic AI does not list them where expected. "
        "Upgrade fastpaca, or pass report_usage=False."
    )
