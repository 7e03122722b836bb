"""Client of the Fastpaca Context Store, which keeps the conversations of LLM applications.

``Client`` has the methods of ``AsyncClient``, without ``await``. So have the objects that its methods return.
"""

from ._blocking import Client, Context, Draft, Stream
from ._client import AsyncClient
from ._context import AsyncContext
from ._draft import AsyncDraft
from ._errors import FastpacaError
from ._stream import AsyncStream
from ._types import Change, ChangeBatch, ContextInfo, Frame, Message, Window

__all__ = [
    "AsyncClient",
    "AsyncContext",
    "AsyncDraft",
    "AsyncStream",
    "Change",
    "ChangeBatch",
    "Client",
    "Context",
    "ContextInfo",
    "Draft",
    "FastpacaError",
    "Frame",
    "Message",
    "Stream",
    "Window",
]
