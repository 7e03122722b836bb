"""The default breakpoint for Claude's prompt cache. Only the model's request gets it, so it is in no history."""

from dataclasses import replace
from typing import Any

from pydantic_ai.messages import CachePoint, ModelRequest, UserPromptPart
from pydantic_ai.models import ModelRequestContext

AT_THE_END: Any = {"anthropic_cache_messages": True, "bedrock_cache_messages": True, "openrouter_cache_messages": True}
"""Each of these models reads its own setting."""


def takes_breakpoint(request: ModelRequestContext) -> bool:
    """False for another model, or if the program has a ``CachePoint`` or any setting about the cache."""
    settings = {**(request.model.settings or {}), **(request.model_settings or {})}
    extra: Any = settings.get("extra_body")
    names = [*settings, *(extra if isinstance(extra, dict) else ())]
    if "claude" not in request.model.model_name.lower() or any("cache" in name.split("_") for name in names):
        return False
    return not any(isinstance(item, CachePoint) for _, part in _prompts(request) for item in _items(part))


def add_breakpoint(request: ModelRequestContext, passages: UserPromptPart | None) -> None:
    if passages is None:
        request.model_settings = (request.model_settings or {}) | AT_THE_END
        return
    # The next turn lacks the passages, and can reuse only a prefix that ends before them.
    prompts = _prompts(request)
    at = next((at for at, (_, part) in enumerate(prompts) if part is passages), 0)
    if at == 0:
        return
    index, earlier = prompts[at - 1]
    message = request.messages[index]
    if isinstance(message, ModelRequest) and earlier.content:
        marked = replace(earlier, content=[*_items(earlier), CachePoint()])
        changed = replace(message, parts=[marked if part is earlier else part for part in message.parts])
        request.messages = [*request.messages[:index], changed, *request.messages[index + 1 :]]


def _prompts(request: ModelRequestContext) -> list[tuple[int, UserPromptPart]]:
    return [
        (index, part)
        for index, message in enumerate(request.messages)
        for part in message.parts
        if isinstance(part, UserPromptPart)
    ]


def _items(part: UserPromptPart) -> list[Any]:
    return [part.content] if isinstance(part.content, str) else list(part.content)
