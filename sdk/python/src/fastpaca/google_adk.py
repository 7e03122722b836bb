"""A session service of Google's Agent Development Kit.

A session is a context: a header with the initial state, then one message for each event. Its state
is the sum of their deltas. The state of an app or a user is a context with one message for each key.
"""

import asyncio
import hashlib
import time
import uuid
from collections.abc import Callable, Mapping
from contextvars import ContextVar
from copy import deepcopy
from functools import partial
from itertools import batched
from typing import Any, NamedTuple
from urllib.parse import quote
from weakref import WeakValueDictionary

from google.adk.agents import InvocationContext
from google.adk.agents.callback_context import CallbackContext
from google.adk.agents.readonly_context import ReadonlyContext
from google.adk.errors import StaleSessionError
from google.adk.errors.already_exists_error import AlreadyExistsError
from google.adk.errors.session_not_found_error import SessionNotFoundError
from google.adk.events import Event, EventActions
from google.adk.models.llm_request import LlmRequest
from google.adk.models.llm_response import LlmResponse
from google.adk.plugins import BasePlugin
from google.adk.sessions import BaseSessionService, Session, State
from google.adk.sessions.base_session_service import GetSessionConfig, ListSessionsResponse
from google.adk.tools.base_tool import BaseTool
from google.adk.tools.base_toolset import BaseToolset
from google.adk.tools.function_tool import FunctionTool
from google.adk.tools.tool_context import ToolContext

from ._adapters.adk_cache import FIVE_MINUTES, takes_breakpoint
from ._adapters.adk_events import NAME, Json, decode, delta_of, encode, timestamp_of
from ._adapters.adk_window import decode_window, exceeds, is_hidden, may_recall, show_recalled
from ._adapters.usage import report_usage
from ._blocking import Client
from ._client import AsyncClient
from ._context import AsyncContext
from ._errors import FastpacaError, ignore, is_erased
from ._frameworks import (
    APPEND_MAX,
    LAYOUT,
    Cache,
    History,
    as_user,
    async_client,
    checked_cache,
    checked_history,
    is_cache_due,
    layout_of,
    read_log,
)
from ._oversize import save_rest
from ._types import Message
from .tools import RecallTools

HEADER = "google-adk-session"
PREFIX_BYTES_MAX = 48
SEGMENT_CHARS_MAX = 65
"""With the prefix, three segments fit the 256 bytes of an id."""
PARALLEL_READS = 8
APPEND_ATTEMPTS = 5
"""Attempts that a compaction or an edit may overtake; then the conflict is raised."""
CALL_SECONDS_MAX = 3600
"""An older event is a copy from another store, and no new model call."""


class SessionKey(NamedTuple):
    app_name: str
    user_id: str
    session_id: str


class FastpacaSessionService(BaseSessionService):
    """Without ``client``: that of ``FASTPACA_URL``. ``prefix`` begins the id of each context.

    ``settings``, or a function of the ``SessionKey``, apply when a session's context is created.
    ``history``: only the events of the ``"window"`` have their content, or ``"all"``.
    With ``report_usage``, each model call is added to the costs of its session.
    With ``cache="auto"``, ``FastpacaUsage`` turns on Claude's prompt cache if calls follow closely.
    """

    def __init__(
        self,
        client: Client | AsyncClient | None = None,
        *,
        settings: Mapping[str, Any] | Callable[[SessionKey], Mapping[str, Any]] | None = None,
        history: History = "window",
        prefix: str = "adk/",
        report_usage: bool = True,
        cache: Cache = "auto",
    ) -> None:
        if len(prefix.encode()) > PREFIX_BYTES_MAX:
            raise ValueError(f"prefix is {prefix!r}. Pass at most {PREFIX_BYTES_MAX} bytes.")
        self._client = async_client(client)
        self._settings = settings or {}
        self._history = checked_history(history)
        self._cache = checked_cache(cache)
        self._prefix = prefix
        self._reports_usage = report_usage
        self._locks: WeakValueDictionary[int, asyncio.Lock] = WeakValueDictionary()
        # Session objects whose window lacks content. A run reads its session before it has a question.
        self._recalling: WeakValueDictionary[int, Session] = WeakValueDictionary()

    async def create_session(
        self, *, app_name: str, user_id: str, state: Json | None = None, session_id: str | None = None
    ) -> Session:
        key = SessionKey(app_name, user_id, (session_id or "").strip() or str(uuid.uuid4()))
        settings = self._settings(key) if callable(self._settings) else self._settings
        header = encode(Event(author="user", actions=EventActions(state_delta=state or {})))
        header["metadata"][LAYOUT][HEADER] = key._asdict()
        try:
            # The message id lets only one of several creators succeed.
            header |= await self._context(key, settings).append({**header, "role": "system", "id": HEADER})
        except FastpacaError as error:
            if error.code != "message_exists":
                raise
            raise AlreadyExistsError(f"Session with id {key.session_id} already exists.") from error
        await self._share(key, delta_of(header))
        return _session_of(key, [header], await self._shared_state(key))

    async def get_session(
        self, *, app_name: str, user_id: str, session_id: str, config: GetSessionConfig | None = None
    ) -> Session | None:
        """With a ``config``, even an empty one, its selection of the log replaces the window."""
        key = SessionKey(app_name, user_id, session_id.strip())
        context = self._context(key)
        log = await read_log(context)
        if _key_of(log) is None:
            return None
        session = _session_of(key, log, await self._shared_state(key))
        if config is None and self._history == "window":
            window = await context.window()
            session.events = decode_window(log[1:], window)
            if may_recall(log[1:], window):
                self._recalling[id(session)] = session
        else:
            session.events = [decode(message) for message in _select(log[1:], config)]
        return session

    async def list_sessions(self, *, app_name: str, user_id: str | None = None) -> ListSessionsResponse:
        prefix = self._context((app_name,) if user_id is None else (app_name, user_id)).id + "/"
        found = self._client.contexts(prefix=prefix, status="active")
        ids = [info["id"] async for info in found if info["message_count"] > 0]
        sessions = []
        shared: dict[str, Json] = {}
        for contexts in batched(map(self._client.context, ids), PARALLEL_READS, strict=False):
            for context, log in zip(contexts, await asyncio.gather(*map(read_log, contexts)), strict=True):
                key = _key_of(log)
                if key is None or self._context(key).id != context.id:
                    continue
                if key.user_id not in shared:
                    shared[key.user_id] = await self._shared_state(key)
                sessions.append(_session_of(key, log, shared[key.user_id]))
        sessions.sort(key=lambda session: (session.last_update_time, session.user_id, session.id))
        return ListSessionsResponse(sessions=sessions)

    async def delete_session(self, *, app_name: str, user_id: str, session_id: str) -> None:
        """Erases the session. Its id stays usable, and the state of its app and user remains."""
        context = self._context((app_name, user_id, session_id.strip()))
        with ignore("context_not_found"):
            await self._client.delete_context(context.id, purge=True, keep_id=True)

    async def get_user_state(self, *, app_name: str, user_id: str) -> Json:
        state = await self._read_state((app_name, user_id))
        return {name.removeprefix(State.USER_PREFIX): value for name, value in state.items()}

    async def append_event(self, session: Session, event: Event) -> Event:
        if event.partial:
            return event
        key = SessionKey(session.app_name, session.user_id, session.id)
        context, message = self._context(key), encode(event)
        # Tasks that share a session object take turns; only other objects make it stale.
        async with self._locks.setdefault(id(session), asyncio.Lock()):
            if event.author == "user" and event.get_function_responses():
                await _reveal(context, session, event.invocation_id)
            recalls = event.author == "user" and bool(message["parts"]) and id(session) in self._recalling
            is_step = self._history == "window" and _may_cut_after(event, session)
            window = {"attachments": "links"} if recalls or is_step else None
            written = await self._append(context, session, message, window)
            session.last_update_time = event.timestamp
            await super().append_event(session, event)
            if recalls:
                show_recalled(session.events, written["window"])
            if is_step and exceeds(session.events, written):
                await _refit(context, session, event.invocation_id)
            await self._share(key, delta_of(message))
        # An event that is older than its session is a copy, as in a fork.
        if self._reports_usage and event.timestamp >= max(_marker(session)[2], time.time() - CALL_SECONDS_MAX):
            await _report(context, event, id=event.id, version=written["messages"][0]["version"] - 1)
        return event

    async def _append(self, context: AsyncContext, session: Session, message: Json, window: Any) -> Any:
        _, known, created = _marker(session)
        attempts = 0
        while True:
            attempts += 1
            version = int(known) if known and attempts == 1 else await _version_if_current(context, session)
            try:
                # partial() has the type of the first overload, which takes one message.
                written: Any = await save_rest([message], partial(context.append, if_version=version, window=window))
            except FastpacaError as error:
                is_outdated = error.code == "conflict" or (error.status in (404, 409, 410) and attempts == 1)
                if not is_outdated or is_erased(error) or attempts == APPEND_ATTEMPTS:
                    raise
            else:
                session._storage_update_marker = f"{written['messages'][0]['seq']}:{written['version']}:{created}"
                return written

    async def _share(self, key: SessionKey, delta: Json) -> None:
        """Each key is upserted by itself, so that concurrent sessions keep each other's keys."""
        for scope, path in ((State.APP_PREFIX, key[:1]), (State.USER_PREFIX, key[:2])):
            messages = [_state_message(name, value) for name, value in delta.items() if name.startswith(scope)]
            for batch in batched(messages, APPEND_MAX, strict=False):
                await save_rest(batch, partial(self._context(path).append, upsert=True))

    async def _shared_state(self, key: SessionKey) -> Json:
        app, user = await asyncio.gather(self._read_state(key[:1]), self._read_state(key[:2]))
        return app | user

    async def _read_state(self, path: tuple[str, ...]) -> Json:
        log = await read_log(self._context(path))
        return {part["key"]: part["data"] for message in log for part in message["parts"]}

    def _context(self, path: tuple[str, ...], settings: Mapping[str, Any] | None = None) -> AsyncContext:
        """``path``: an app, an app and a user, or the key of a session."""
        settings = dict(settings or {})
        owner = dict(zip(SessionKey._fields, path, strict=False))
        settings["metadata"] = {**owner, **settings.get("metadata", {})}
        context = self._client.context(self._prefix + "/".join(map(_segment, path)), **settings)
        if "user_id" in owner:
            return as_user(context, owner["user_id"])
        # The state of an app names nobody, so that it outlives each user.
        return AsyncContext(context._transport.without_user(), context.id, settings)


class FastpacaRecall(BaseToolset):
    """The tools of ``RecallTools``, over the sessions that the user of each run has in its app."""

    def __init__(
        self, sessions: FastpacaSessionService, *, budget_tokens: int | None = None, name_prefix: str = ""
    ) -> None:
        # ADK's cache knows only the invocation's id, which a caller may choose and two users may share.
        super().__init__(disable_invocation_cache=True)
        self._sessions = sessions
        self._tools = partial(RecallTools, sessions._client, budget_tokens=budget_tokens, name_prefix=name_prefix)

    async def get_tools(self, readonly_context: ReadonlyContext | None = None) -> list[BaseTool]:
        """Without a run there is no user, and so no tool."""
        if readonly_context is None:
            return []
        path = (readonly_context.session.app_name, readonly_context.user_id, readonly_context.session.id)
        user, session = self._sessions._context(path[:2]), self._sessions._context(path)
        return [FunctionTool(each) for each in self._tools(prefix=f"{user.id}/", current=session.id).async_functions]


_bill: ContextVar[AsyncContext | None] = ContextVar("fastpaca_bill", default=None)
"""Billed context of the session whose tool is running. ADK runs each tool in a task of its own."""


class FastpacaUsage(BasePlugin):
    """Reports what ADK hides from the session service: providers, stopped calls, and calls inside an ``AgentTool``.

    It also applies the service's ``cache``, because only a plugin sees the request to the model.
    """

    def __init__(self) -> None:
        super().__init__("fastpaca_usage")
        # Responses that have no event yet, with their models, by invocation, branch and agent.
        self._answers: dict[tuple[str, str | None, str], tuple[LlmResponse, Any]] = {}

    async def before_tool_callback(self, *, tool_context: ToolContext, **_: Any) -> None:
        _bill.set(_billed(tool_context.get_invocation_context()))

    async def before_model_callback(self, *, callback_context: CallbackContext, llm_request: LlmRequest) -> None:
        run = callback_context.get_invocation_context()
        service, session = run.session_service, run.session
        if not isinstance(service, FastpacaSessionService) or service._cache == "none":
            return
        path = (session.app_name, session.user_id, session.id)
        if takes_breakpoint(run, llm_request) and await is_cache_due(service._context(path)):
            llm_request.cache_config = FIVE_MINUTES.model_copy()

    async def after_model_callback(self, *, callback_context: CallbackContext, llm_response: LlmResponse) -> None:
        run = callback_context.get_invocation_context()
        model = getattr(run.agent, "canonical_model", None)
        self._answers[run.invocation_id, run.branch, callback_context.agent_name] = llm_response, model

    async def on_model_error_callback(
        self, *, callback_context: CallbackContext, llm_request: LlmRequest, error: BaseException
    ) -> None:
        run = callback_context.get_invocation_context()
        has_begun = self._answers.pop((run.invocation_id, run.branch, callback_context.agent_name), None)
        if (context := _billed(run)) and (has_begun or isinstance(error, asyncio.CancelledError)):
            await report_usage(context, id=uuid.uuid4().hex, model=llm_request.model, outlives_cancel=True)

    async def on_event_callback(self, *, invocation_context: InvocationContext, event: Event) -> None:
        if not event.partial:
            response, model = self._answers.pop((event.invocation_id, event.branch, event.author), (event, None))
            # The session service repeats this report without a provider. The first of equal reports counts.
            if context := _billed(invocation_context):
                await _report(context, response, model, id=event.id)


def _billed(run: InvocationContext) -> AsyncContext | None:
    service, session = run.session_service, run.session
    if not isinstance(service, FastpacaSessionService):
        return _bill.get()
    return service._context((session.app_name, session.user_id, session.id)) if service._reports_usage else None


async def _report(context: AsyncContext, response: LlmResponse, model: Any = None, **report: Any) -> None:
    usage, name = response.usage_metadata, getattr(model, "model", "")
    if usage or response.finish_reason:
        url = getattr(getattr(model, "client", None) or model, "base_url", None)
        # The event of a summary has only the second.
        written = response.cache_creation_token_count or getattr(usage, "cache_creation_input_tokens", None)
        await report_usage(
            context,
            # LiteLLM's names begin with the provider.
            provider=str(url or name.rpartition("/")[0].partition("/")[0]),
            model=response.model_version or name,
            usage=usage and usage.model_dump(mode="json", exclude_none=True) | {"cache_creation_input_tokens": written},
            # ADK builds each agent's prompt from a selection of the window and of the run's events.
            calibrate=False,
            **report,
        )


def _may_cut_after(event: Event, session: Session) -> bool:
    """Whether the event ends a step of a plain tool loop."""
    # Branches may run in parallel, and a cut for one of them could take the open call of another.
    if event.author == "user" or event.branch is not None or not event.get_function_responses():
        return False
    # An invocation that has waited for an answer needs its calls from before the window.
    return not any(each.long_running_tool_ids for each in session.events if each.invocation_id == event.invocation_id)


async def _refit(context: AsyncContext, session: Session, invocation_id: str) -> None:
    """ADK builds the request of each step from the session object, so this keeps a tool loop within the budget."""
    log = await read_log(context)
    window = await context.window()
    session.events[:] = decode_window(log[1:], window, invocation_id)
    show_recalled(session.events, window)


async def _reveal(context: AsyncContext, session: Session, invocation_id: str) -> None:
    """An answer resumes its invocation, so the model needs that invocation's events outside the window."""
    events = enumerate(session.events)
    places = {event.id: index for index, event in events if event.invocation_id == invocation_id and is_hidden(event)}
    for message in await read_log(context) if places else ():
        if (index := places.get((layout_of(message, NAME) or {}).get("id", ""))) is not None:
            session.events[index] = decode(message)


async def _version_if_current(context: AsyncContext, session: Session) -> int:
    version, tail = 0, []
    with ignore("context_not_found"):
        version = (await context.info())["version"]
        tail = await context.get_tail(limit=1, attachments="links")
    if not tail:
        raise SessionNotFoundError(f"Session {session.id} not found. Create it with create_session.")
    marker, _, _ = _marker(session)
    # A session that went through JSON has no marker.
    if marker != str(tail[0]["seq"]) if marker else timestamp_of(tail[0]) > session.last_update_time:
        raise StaleSessionError(f"Session {session.id} has changed since it was read. Call get_session again.")
    return version


def _marker(session: Session) -> tuple[str, str, float]:
    """The newest seq, after an append its version, and the time when the session was created."""
    seq, version, created, *_ = f"{session._storage_update_marker or ''}::".split(":")
    return seq, version, float(created or 0)


def _key_of(log: list[Message]) -> SessionKey | None:
    fields = layout_of(log[0], HEADER) if log else None
    return None if fields is None else SessionKey(**fields)


def _session_of(key: SessionKey, log: list[Any], shared: Json) -> Session:
    own = {
        name: value
        for message in log
        for name, value in delta_of(message).items()
        if not name.startswith((State.APP_PREFIX, State.USER_PREFIX))
    }
    session = Session(
        app_name=key.app_name,
        user_id=key.user_id,
        id=key.session_id,
        state=own | deepcopy(shared),
        last_update_time=timestamp_of(log[-1]),
    )
    session._storage_update_marker = f"{log[-1]['seq']}::{timestamp_of(log[0])}"
    return session


def _select(log: list[Message], config: GetSessionConfig | None) -> list[Message]:
    if config is not None and config.after_timestamp is not None:
        log = [message for message in log if timestamp_of(message) >= config.after_timestamp]
    if config is not None and config.num_recent_events is not None:
        log = log[max(0, len(log) - config.num_recent_events) :]
    return log


def _state_message(key: str, value: Any) -> Json:
    part = {"type": "data-state", "key": key, "data": value}
    return {"id": _segment(key), "role": "state", "parts": [part], "token_count": 0}


def _segment(name: str) -> str:
    """Percent-encoded, or hashed if that is too long. No encoded name has a ``#``."""
    encoded = quote(name, safe="@:")
    if len(encoded) <= SEGMENT_CHARS_MAX:
        return encoded
    return "#" + hashlib.sha256(name.encode()).hexdigest()
