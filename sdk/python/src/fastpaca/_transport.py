"""Sends requests to the nodes, and repeats those that may be repeated. The rest of the package knows calls, not
attempts."""

import base64
import copy
import itertools
import json
import logging
import os
import random
import re
import ssl
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Literal
from urllib.parse import quote, urlencode, urlsplit
from uuid import UUID

import httpx

from ._errors import FastpacaError, refusal, retry_after_of, should_retry_of
from ._http import NETWORK_ERRORS, NOT_SENT, Answer, exchange, watch
from ._limits import UNLIMITED, Admission
from ._net import Net
from ._nodes import Nodes, group_of
from ._patience import PATIENCE, Kind, Patience
from ._pools import Http, Owner, Pool, Pools, current_owner

Key = str | Callable[[], str]
type Read[T] = Callable[[Answer, float], Awaitable[T]]
"""Takes an answer and the deadline of its attempt."""
Repeat = Literal["always", "guarded", "never"]
"""``always``: the call can be sent again, and its last answer counts. ``guarded``: it is applied once at most, but a
refusal after a lost answer does not tell whether it was. ``never``: only if nothing was applied."""

BACKOFF = 0.1
BACKOFF_MAX = 2.0
RETRY_AFTER_MAX = 60.0
"""A node that asks for a longer wait has refused the call."""
TIMEOUT = 30
HASTY_ATTEMPTS = 6
"""Attempts of a short call that end early without an answer. A load balancer may pick a lost machine several times."""
SHORT_READS = re.compile(r"/v1/contexts/[^/]+(/(context|tail|messages)(/.+)?)?")
SHORT_BODY_BYTES = 65_536
IMPATIENT_TIMEOUT = 6.0
"""Above a node's own wait for a leader."""
SILENCE_MAX = 11.0
"""A node sends a comment every 4 to 5 s."""
ANSWERS = ("application/json", "text/event-stream")
"""Other types come from something that is not a node."""
# A node that wakes from a freeze answers 408 to requests that it has not read.
NODE_FAILED = (0, 408, 502, 503, 504)
TRANSIENT = (408, 429, 502, 503, 504)
TENANT = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.:@|-]{0,63}")
USER_LENGTH_MAX = 249
"""In UTF-16, as the node counts."""
UNSENDABLE = re.compile(r"[\0-\x1f\x7f\ud800-\udfff]")
"""Control characters, and halves of surrogate pairs, which have no UTF-8."""
ENCODED = "UTF-8''"


class Encoded(bytes):
    """A body that is JSON already."""


@dataclass(frozen=True)
class Request:
    method: str
    target: str
    headers: Mapping[str, str]
    body: bytes | None = None
    group: int | None = None
    is_stream: bool = False
    silences: int = 0
    """Attempts that were given up in a row."""

    @property
    def kind(self) -> Kind:
        return "read" if self.method == "GET" else "write"

    @property
    def is_short(self) -> bool:
        """Reads of a context and small writes with a key: they take milliseconds, and are safe to send twice."""
        if self.method == "GET":
            return SHORT_READS.fullmatch(self.target.partition("?")[0]) is not None
        return "idempotency-key" in self.headers and len(self.body or b"") <= SHORT_BODY_BYTES


class AttemptFailed(Exception):
    def __init__(
        self, error: FastpacaError, *, is_transient: bool, retry_after: float = 0, should_retry: bool | None = None
    ) -> None:
        super().__init__()
        self.error = error
        self.is_transient = is_transient
        self.retry_after = retry_after
        self.should_retry = should_retry


class Transport:
    _borrows_pools = False
    _user: str | None = None
    _is_user_optional = False
    """A write that is forbidden under the user's name is sent without it: a JWT already identifies its user."""
    _first_sent_at: float | None = None

    def __init__(
        self,
        net: Net,
        urls: str | Sequence[str] | None,
        key: Key | None,
        *,
        tenant: str | None,
        timeout: float,
        retries: int,
        pools: Pools,
    ) -> None:
        given = urls or os.environ.get("FASTPACA_URL") or []
        self.urls = [
            # httpx would send credentials of the URL in place of the key.
            re.sub("//[^/]*@", "//", url, count=1).strip().rstrip("/").removesuffix("/v1")
            for url in (given.split(",") if isinstance(given, str) else given)
        ]
        if not self.urls:
            raise ValueError(
                "The address of the store is missing: pass base_url, or set FASTPACA_URL, for example to http://localhost:4000."
            )
        for url in self.urls:
            if urlsplit(url).scheme not in ("http", "https") or not urlsplit(url).hostname:
                raise ValueError(f"base_url must be the address of a node, such as http://localhost:4000, not {url!r}.")
        self.net = net
        self.warned: set[str] = set()
        """Subjects of the warnings that a client gives once. Copies share the set."""
        self._tenant = None if tenant is None else _checked_tenant(tenant)
        self._key = os.environ.get("FASTPACA_API_KEY", "").split(",")[0] if key is None else key
        self._timeout = timeout
        self._queue_timeout = timeout
        self._retries = retries
        self._pools = pools
        self._nodes = Nodes(len(self.urls))
        self._patience = Patience()
        self._has_tls = any(urlsplit(url).scheme == "https" for url in self.urls)

    def __deepcopy__(self, memo: object) -> Transport:
        # Safe to share, while TLS contexts and httpx clients cannot be copied.
        return self

    def over(self, net: Net) -> Transport:
        """The same nodes, key and pools for the other kind of caller."""
        return self._copy(net=net)

    def without_retries(self, timeout: float) -> Transport:
        """The same nodes, key and pools. Each node is asked once, for at most ``timeout`` seconds."""
        timeout = min(timeout, self._timeout)
        return self._copy(_timeout=timeout, _queue_timeout=timeout, _retries=0)

    def impatient(self) -> Transport:
        """For calls that readers of a draft wait for: a node that hangs is left soon."""
        return self._copy(_timeout=min(IMPATIENT_TIMEOUT, self._timeout))

    def for_tenant(self, name: str) -> Transport:
        """The same nodes, key and pools in another tenant."""
        return self._copy(_tenant=_checked_tenant(name), _borrows_pools=True)

    def for_user(self, user: str) -> Transport:
        """The same nodes, key and pools, with writes that name a person."""
        if not _is_user_id(user):
            raise ValueError(
                f"The id of the user is {user!r}. Pass a string of 1 to {USER_LENGTH_MAX} characters, "
                "without control characters."
            )
        return self._copy(_user=user, _is_user_optional=False, _borrows_pools=True)

    def for_user_if_valid(self, user: object) -> Transport:
        """For adapters: an id that the node would refuse fails no write. The program's choice of a person stays."""
        name = str(user) if isinstance(user, int | UUID) else user
        if self._user is not None or not _is_user_id(name):
            return self
        return self._copy(_user=name, _is_user_optional=True)

    def without_user(self) -> Transport:
        return self._copy(_user=None)

    def retrying(self, first_sent_at: float) -> Transport:
        """For a write that an earlier call has sent at this ``time.monotonic()``."""
        return self._copy(_first_sent_at=first_sent_at)

    def with_current_key(self) -> Transport:
        """For calls that another thread or task makes for this caller."""
        return self._copy(_key=self._key()) if callable(self._key) else self

    def _copy(self, **changes: object) -> Transport:
        transport = copy.copy(self)
        vars(transport).update(changes)
        return transport

    def credential(self) -> tuple[Key, str | None] | None:
        """Key and tenant. None if they are not certain: an httpx client of the application may set them."""
        return None if callable(self._key) or self._pools.is_custom else (self._key, self._tenant)

    def node_of(self, group: int | None) -> int:
        return self._nodes.first(group, may_probe=False)

    @property
    def senders(self) -> dict[Owner, Any]:
        return self._pools.senders

    async def send(
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, Any] | None = None,
        body: Any = None,
        headers: Mapping[str, str] | None = None,
        repeat: Repeat = "always",
    ) -> Any:
        """The parsed answer; None without a body. Raises FastpacaError."""
        if self._user is not None and method != "GET":
            headers = {**(headers or {}), "fastpaca-user": _user_header(self._user)}
        # Encoded once, as a repeated call must be the same.
        request = Request(
            method, _target(path, query), headers or {}, None if body is None else encode(body), group_of(path)
        )
        text = await self._repeat(request, Answer.body, repeat, self._retries)
        return json.loads(text) if text else None

    async def send_for_warning(
        self, method: str, path: str, query: Mapping[str, Any], repeat: Repeat = "always"
    ) -> tuple[Any, str | None]:
        """As ``send``, with the answer's header ``Fastpaca-Warning``, which it also logs."""

        async def read(answer: Answer, deadline: float) -> tuple[Any, str | None]:
            return json.loads(await answer.body(deadline) or "null"), answer.headers.get("fastpaca-warning")

        request = Request(method, _target(path, query), {}, None, group_of(path))
        body, warning = await self._repeat(request, read, repeat, self._retries)
        if warning is not None:
            logging.getLogger("fastpaca").warning("The erasure may have missed something: %s", warning)
        return body, warning

    async def send_once(self, path: str, body: Any, *, group: int | None, timeout: float) -> Any:
        """One attempt of a POST, at the node of ``group``."""
        request = Request("POST", _target(path, None), {}, encode(body))
        admission = self._admission(request)
        if expired := await admission.enter(None):
            raise expired
        once = self.without_retries(timeout)
        try:
            return json.loads(await once._attempt(self.node_of(group), request, Answer.body, admission, is_new=False))
        except AttemptFailed as failure:
            raise failure.error from failure.__cause__

    async def open(self, path: str, query: Mapping[str, Any], *, is_patient: bool) -> Answer:
        """A stream of events, whose connection belongs to the caller. ``is_patient``: ask the nodes until one
        answers."""

        async def take(answer: Answer, _deadline: float) -> Answer:
            return answer

        request = Request("GET", _target(path, query), {"accept": "text/event-stream"}, is_stream=True)
        return await self._repeat(request, take, "always", None if is_patient else self._retries)

    async def close(self) -> None:
        """Stores the chunks that wait, and closes idle connections."""
        if self._borrows_pools:
            return
        try:
            if sender := self.senders.get(current_owner(self.net.is_async)):
                await sender.close()
        finally:
            await self._pools.close(self.net.is_async)

    def _admission(self, request: Request) -> Admission:
        limits = self._pools.current(self.net.is_async).limits
        lane = UNLIMITED if request.is_stream else limits.lane_of(request.target)
        return Admission(self.net, lane, self._queue_timeout, is_patient=self._retries != 0)

    async def _repeat[T](self, request: Request, read: Read[T], repeat: Repeat, retries: int | None) -> T:
        """``retries`` is None for a stream that resumes. Its timeout begins short, and doubles each time that it
        runs out: a crowd of readers that all gave up every 6 s would keep a node busy with new connections."""
        asker = self.impatient() if retries is None else self
        started_at = self._first_sent_at or time.monotonic()
        admission = self._admission(request)
        if expired := await admission.enter(None):
            raise expired
        # Chosen after the wait, in which a node may have failed.
        urls, first = self.urls, self._nodes.first(request.group, may_probe=repeat == "always")
        # Only a call that can be repeated tries an address that may be down.
        if repeat == "always":
            first = admission.uncrowded(first, len(urls))
        ready_at: dict[str, float] = {}
        is_unknown, may_renew = False, callable(self._key)
        error: FastpacaError | None = None
        was_silent = False
        hasty = min(HASTY_ATTEMPTS, retries or 0) if self._timeout == TIMEOUT and request.is_short else 0
        for attempt in itertools.count():
            is_hasty = attempt < hasty
            index = (first + attempt) % len(urls)
            url = urls[index]
            if (wait := ready_at.get(url, 0) - time.monotonic()) > 0:
                await self.net.sleep(wait)
            if error and (expired := await admission.enter(error, was_silent=was_silent)):
                raise _with_unknown_outcome(expired) if is_unknown else expired
            if request.kind == "write" and (attempt > 0 or self._first_sent_at or admission.has_waited_long):
                # A write must not outlive an erasure that came after the call began.
                age = int((time.monotonic() - started_at) * 1000)
                request = replace(request, headers={**request.headers, "fastpaca-retry-age": str(age)})
            try:
                # A node may close an idle connection at any time, which looks like a lost answer.
                is_new = repeat == "never"
                return await asker._attempt(index, request, read, admission, is_new=is_new, is_hasty=is_hasty)
            except AttemptFailed as failure:
                error = failure.error
                # A timeout of connecting does not count: that machine is lost, not busy.
                if retries is None and isinstance(failure.__cause__, httpx.ReadTimeout | TimeoutError):
                    asker = self._copy(_timeout=min(2 * asker._timeout, self._timeout))
                was_silent = is_hasty and isinstance(failure.__cause__, httpx.TimeoutException)
                request = replace(request, silences=request.silences + 1 if was_silent else 0)
                if error.status in NODE_FAILED:
                    self._nodes.failed(index)
                is_unknown = is_unknown or error.outcome == "unknown"
                if error.code == "forbidden" and self._is_user_optional and "fastpaca-user" in request.headers:
                    unnamed = {name: value for name, value in request.headers.items() if name != "fastpaca-user"}
                    request = replace(request, headers=unnamed)
                    continue
                # A token may have ended on its way. The refusal of a second one is final.
                if error.status == 401 and may_renew:
                    may_renew = False
                    continue
                is_out = retries is not None and attempt + 1 >= len(urls) * (retries + 1)
                # A proxy cannot know whether a write is safe to repeat.
                is_transient = failure.is_transient or (failure.should_retry is True and repeat != "never")
                is_refused = not is_transient or failure.should_retry is False or failure.retry_after > RETRY_AFTER_MAX
                if is_out or is_refused or (repeat == "never" and is_unknown):
                    # The last answer counts only if it is one, and if it is about all attempts.
                    if is_unknown and (is_transient or repeat != "always"):
                        error = _with_unknown_outcome(error)
                    raise error from failure.__cause__
                pause = 0 if was_silent else backoff(attempt // len(urls))
                ready_at[url] = time.monotonic() + failure.retry_after + pause
        raise AssertionError("unreachable")

    async def _attempt[T](
        self, index: int, request: Request, read: Read[T], admission: Admission, *, is_new: bool, is_hasty: bool = False
    ) -> T:
        """Releases the place that ``admission`` holds."""
        has_succeeded = False
        admission.send_to(index)
        try:
            asking = self._ask(index, request, read, is_new=is_new, is_hasty=is_hasty)
            result = await self.net.within(self._timeout, asking)
            has_succeeded = True
            return result
        except AttemptFailed as failure:
            has_succeeded = failure.error.status not in TRANSIENT
            raise
        except NETWORK_ERRORS as cause:
            reason = str(cause) or type(cause).__name__
            url = self.urls[index]
            message = f"{url} did not answer: {reason}. Check that the node runs and that base_url is its address."
            is_sent = request.method != "GET" and not isinstance(cause, NOT_SENT)
            error = FastpacaError(message, code="unreachable", outcome="unknown" if is_sent else "not_applied")
            raise AttemptFailed(error, is_transient=not _is_untrusted(cause)) from cause
        finally:
            admission.leave(has_succeeded)

    async def _exchange_hastily(self, pool: Pool, http: Http, sent: httpx.Request, kind: Kind) -> Answer:
        """As ``exchange``, but raises a timeout if the connection seems dead."""
        patience, timeouts = self._patience, sent.extensions["timeout"]
        limit = min(patience.fixed_limit(kind), timeouts["connect"])
        timeouts["connect"] = limit
        # Watching costs a task, so it ends once the nodes have answered quickly.
        if pool.owner.loop and limit > PATIENCE:
            return await watch(sent, exchange(self.net, pool, http, sent), partial(patience.try_give_up, kind))
        timeouts["read"] = limit
        try:
            answer = await exchange(self.net, pool, http, sent)
        except httpx.TimeoutException:
            patience.gave_up(kind)
            raise
        # httpx looks the limit up again when it begins to read the body.
        timeouts["read"] = self._timeout
        return answer

    async def _ask[T](self, index: int, request: Request, read: Read[T], *, is_new: bool, is_hasty: bool) -> T:
        url, deadline = self.urls[index], time.monotonic() + self._timeout
        headers = self._headers(request)
        pool = self._pools.current(self.net.is_async)
        http = pool.take(self._pools.tls(self._has_tls), is_new=is_new)
        # Connecting fails before the deadline, which tells that nothing was sent.
        timeout = httpx.Timeout(self._timeout, connect=self._timeout * 0.9)
        sent = http.build_request(
            request.method, url + request.target, headers=headers, content=request.body, timeout=timeout
        )
        sent_at = time.monotonic()
        if is_hasty:
            answer = await self._exchange_hastily(pool, http, sent, request.kind)
        else:
            answer = await exchange(self.net, pool, http, sent)
        if request.is_short:
            seconds = time.monotonic() - sent_at
            self._patience.answered(request.kind, seconds, was_hasty=is_hasty, silences=request.silences)
        if answer.status not in TRANSIENT:
            self._nodes.answered(index, request.group, answer.headers)
        is_api = answer.status == 204 or answer.headers.get("content-type", "").startswith(ANSWERS)
        if answer.status < 300 and is_api:
            if request.is_stream:
                sent.extensions["timeout"]["read"] = SILENCE_MAX
            return await read(answer, deadline)
        error = refusal(url, answer.status, answer.headers.get("x-request-id"), await answer.body(deadline))
        seconds = retry_after_of(answer.headers)
        # Only a purge frees capacity. A node that is still counting asks for a wait of one second.
        if error.details.get("limit") == "contexts" and seconds > 1:
            raise AttemptFailed(error, is_transient=False)
        should_retry = should_retry_of(answer.headers)
        raise AttemptFailed(
            error, is_transient=answer.status in TRANSIENT, retry_after=seconds, should_retry=should_retry
        )

    def _headers(self, request: Request) -> dict[bytes, bytes]:
        key = self._key() if callable(self._key) else self._key
        headers = {
            **({"authorization": f"Bearer {key}"} if key else {}),
            **({} if self._tenant is None else {"fastpaca-tenant": self._tenant}),
            **({} if request.body is None else {"content-type": "application/json"}),
            **request.headers,
        }
        # The error of httpx would show the key.
        if any(re.search(r"[\0\n-\r]", value) for value in headers.values()):
            raise ValueError("A key or an idempotency key must not contain line breaks.")
        return {name.encode(): value.strip().encode("latin-1") for name, value in headers.items()}


def _with_unknown_outcome(error: FastpacaError) -> FastpacaError:
    if error.outcome != "unknown":
        error.outcome = "unknown"
        error.args = (f"{error} An earlier attempt may have been applied.",)
    return error


def _user_header(user: str) -> str:
    """As RFC 8187 where needed, so that no proxy changes it."""
    is_plain = re.fullmatch("[!-~]+", user) and not user.startswith(ENCODED)
    return user if is_plain else ENCODED + quote(user, safe="")


def _is_user_id(user: object) -> bool:
    if not isinstance(user, str) or UNSENDABLE.search(user):
        return False
    return 0 < len(user.encode("utf-16-le")) // 2 <= USER_LENGTH_MAX


def _checked_tenant(name: object) -> str:
    if isinstance(name, str) and TENANT.fullmatch(name):
        return name
    raise ValueError(
        f'tenant must be 1 to 64 letters, digits or "._:@|-", starting with a letter or digit, not {name!r}.'
    )


def _is_untrusted(error: BaseException | None) -> bool:
    while error is not None and not isinstance(error, ssl.SSLCertVerificationError):
        error = error.__cause__ or error.__context__
    return error is not None


def segment(name: str) -> str:
    """An id in a path. httpx would resolve ``.`` and ``..``, and so address something else."""
    return "%2E" * len(name) if name in (".", "..") else quote(name, safe="")


def backoff(attempt: int) -> float:
    """Full jitter: a random part of a time that doubles with each attempt, so that clients do not return together."""
    return random.random() * min(BACKOFF_MAX, BACKOFF * 2 ** min(attempt, 10))


def _json_of(value: Any) -> Any:
    """Values of the providers' SDKs that JSON lacks: bytes, and objects of Pydantic."""
    if isinstance(value, bytes | bytearray | memoryview):
        return base64.b64encode(value).decode()
    if hasattr(value, "model_dump"):
        fields = value.model_dump(by_alias=True, exclude_none=True)
        # An empty answer of Chat Completions.
        return fields | {"content": None} if fields == {"role": "assistant"} else fields
    raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")


_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_json_of)


def encode(body: Any) -> bytes:
    if isinstance(body, Encoded):
        return body
    try:
        return _ENCODER.encode(body).encode()
    except UnicodeEncodeError:
        # Half a surrogate pair, as models cut them off, has no UTF-8.
        return json.dumps(body, allow_nan=False, separators=(",", ":"), default=_json_of).encode()


def _target(path: str, query: Mapping[str, Any] | None) -> str:
    given = {
        name: str(value).lower() if isinstance(value, bool) else value
        for name, value in (query or {}).items()
        if value is not None
    }
    return f"/v1{path}?{urlencode(given, doseq=True)}" if given else f"/v1{path}"
