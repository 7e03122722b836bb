"""The one error class of the client, and the reading of a refusal: its body, and its headers about retries."""

import calendar
import json
import re
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Literal

Outcome = Literal["not_applied", "unknown"]
NOT_KNOWN = r"Unknown field|The query parameter .* is not known|\S+ is not a known field|There is no \w+ at this path"
"""Refusals of a field, a parameter or a call that the node does not know."""
DRAFT_ENDINGS = ("draft_ended", "draft_not_found", "context_tombstoned", "context_purged", "context_not_found")
OWN_CLOCK_WAIT_MAX = 5.0
"""Without a ``Date`` header, a wrong clock in the client must not stall a call or end it."""
MONTHS = ("Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec")
DAY = r"(?P<day>[0-2]?\d|3[01])"
MONTH = f"(?P<month>{'|'.join(MONTHS)})"
YEAR = r"(?P<year>(?:19|2\d)?\d\d)"
TIME = r"(?P<time>[0-2]\d:[0-5]\d:[0-6]\d)"
HTTP_DATES = (rf"\w+, {DAY}[ -]{MONTH}[ -]{YEAR} {TIME} GMT", rf"\w+ {MONTH} +{DAY} {TIME} {YEAR}")
"""RFC 9110 §5.6.7. ``email.utils`` would also accept impossible dates."""


class FastpacaError(Exception):
    """A call that failed for good. The message says what is wrong and what to do."""

    code: str
    """A code of the API, such as ``forbidden`` for a missing right, or ``unreachable``: no node gave a complete
    answer."""
    status: int
    """HTTP status; 0 without an answer."""
    request_id: str | None
    """``X-Request-Id`` of the answer, under which the node logs its own errors."""
    path: str | None
    """The field, parameter or header at fault."""
    outcome: Outcome
    """``unknown``: a write may have been applied. Read the context before you repeat the call."""
    details: dict[str, Any]
    """Further fields of the answer, such as ``expected`` and ``found`` of a conflict."""

    def __init__(
        self,
        message: str,
        *,
        code: str,
        status: int = 0,
        request_id: str | None = None,
        outcome: Outcome = "not_applied",
        details: dict[str, Any] | None = None,
    ) -> None:
        super().__init__(message)
        self.code = code
        self.status = status
        self.request_id = request_id
        self.details = details or {}
        self.path = self.details.get("path")
        self.outcome = outcome

    def __reduce__(self) -> tuple[Any, ...]:
        # Exceptions cross process boundaries, for example from worker pools.
        return _restore, (str(self), {name: value for name, value in vars(self).items() if name != "path"})


def _restore(message: str, facts: dict[str, Any]) -> FastpacaError:
    return FastpacaError(message, **facts)


def is_erased(error: FastpacaError) -> bool:
    """The write began before an erasure that covers it. Sent again, it would store what was erased."""
    return error.code == "conflict" and error.details.get("reason") == "erased"


def ends_draft(error: Exception) -> bool:
    """Whether the refusal of a call on an open draft shows that the node has ended it."""
    return isinstance(error, FastpacaError) and (error.code in DRAFT_ENDINGS or is_erased(error))


@contextmanager
def ignore(*codes: str) -> Iterator[None]:
    """Leaves the block if a call is refused with one of the codes, unless an erasure refused it."""
    try:
        yield
    except FastpacaError as error:
        if error.code not in codes or is_erased(error):
            raise


def refusal(url: str, status: int, request_id: str | None, body: bytes) -> FastpacaError:
    """The error of an answer other than 2xx. Proxies answer without the API's JSON."""
    try:
        answer = json.loads(body)
        code, message = answer.pop("error"), answer.pop("message")
    except ValueError, AttributeError, KeyError, TypeError:
        is_down = status >= 500
        message = f"{url} answered {status} without the API's JSON. Check base_url, and the proxy before the nodes."
        return FastpacaError(
            message,
            code="unreachable" if is_down else "invalid_request",
            status=status,
            request_id=request_id,
            outcome="unknown" if is_down else "not_applied",
        )
    if re.match(NOT_KNOWN, str(message)):
        message += " If the name is right, the node is older than this client: upgrade the nodes first."
    is_unknown = answer.pop("outcome", None) == "unknown" or code == "internal"
    return FastpacaError(
        message,
        code=code,
        status=status,
        request_id=request_id,
        outcome="unknown" if is_unknown else "not_applied",
        details=answer,
    )


def should_retry_of(headers: Mapping[str, str]) -> bool | None:
    """None if the header is absent or unreadable."""
    return {"true": True, "false": False}.get(headers.get("x-should-retry", "").strip().lower())


def retry_after_of(headers: Mapping[str, str]) -> float:
    """Seconds. Zero if the header is absent, unreadable or in the past."""
    value = headers.get("retry-after", "").strip()
    if re.fullmatch(r"\d+(\.\d+)?", value, re.ASCII):
        return float(value)
    retry_at = _parse_http_date(value)
    if retry_at is None:
        return 0
    answered_at = _parse_http_date(headers.get("date", "").strip())
    if answered_at is not None:
        return max(0, retry_at - answered_at)
    return max(0, min(OWN_CLOCK_WAIT_MAX, retry_at - time.time()))


def _parse_http_date(text: str) -> int | None:
    fields = next(filter(None, (re.fullmatch(form, text, re.ASCII) for form in HTTP_DATES)), None)
    if fields is None:
        return None
    year = int(fields["year"])
    if year < 100:
        year += 2000 if year < 70 else 1900
    month = MONTHS.index(fields["month"]) + 1
    return calendar.timegm((year, month, int(fields["day"]), *map(int, fields["time"].split(":"))))
