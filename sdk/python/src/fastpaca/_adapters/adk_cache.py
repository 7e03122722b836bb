"""The default breakpoints for Claude's prompt cache. ADK places them if a request has a cache config."""

import re

from google.adk.agents import InvocationContext
from google.adk.agents.context_cache_config import ContextCacheConfig
from google.adk.models.llm_request import LlmRequest

from .adk_window import RECALLED_ID

FIVE_MINUTES = ContextCacheConfig(ttl_seconds=300)


def takes_breakpoint(run: InvocationContext, request: LlmRequest) -> bool:
    """False for another model, if the program has a setting about the cache, or if no later call can reuse it."""
    name = (request.model or "").lower()
    # Bedrock has no cache for most models of Claude 3, and refuses their breakpoints.
    if "claude" not in name or re.search("bedrock.*claude-3", name):
        return False
    litellm_options = getattr(getattr(run.agent, "canonical_model", None), "_additional_args", None)
    if request.cache_config is not None or "cache_control" in str([litellm_options, request.config.http_options]):
        return False
    if getattr(run.agent, "include_contents", None) == "none":
        return False
    # The next turn lacks the passages, so only a tool loop reuses a prefix that has them.
    events = run.session.events
    return all(event.id != RECALLED_ID for event in events) or bool(events[-1].get_function_responses())
