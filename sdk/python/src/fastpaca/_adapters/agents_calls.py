"""Tool calls without a result in the history of the OpenAI Agents SDK.

The next input may answer them. Otherwise the runner drops them, with the reasoning before them.
"""

from typing import Any

Item = dict[str, Any]

UNANSWERED = "No result was recorded for this call."
"""Output that the window gives a call without a result."""
CALLS = ("function_call", "custom_tool_call")
"""Types of the calls that are valid without their id."""


def reopened(window: list[Item], log: list[Item]) -> list[Item]:
    """The window without the outputs that it made up, and with the open calls of ``log`` that it lacks.

    These come last, as Chat Completions want a result right after its call. They lose their ids with their reasoning.
    """
    items = [item for item in window if item.get("output") != UNANSWERED]
    settled = _answered(log) | {item.get("call_id") for item in items}
    # A call of a program is valid only with that program.
    waiting = [item for item in log if item.get("type") in CALLS and not item.get("caller")]
    return [*items, *(_without_id(call) for call in waiting if call.get("call_id") not in settled)]


def with_valid_ids(items: list[Item]) -> list[Item]:
    """Removes the ids of calls whose reasoning the runner may drop, as OpenAI would refuse them."""
    answered, valid = _answered(items), items[:1]
    lacks_reasoning = False
    for before, item in zip(items, items[1:], strict=False):
        is_call = str(item.get("type")).endswith("_call")
        if before.get("type") == "reasoning":
            lacks_reasoning = is_call and "call_id" in item and item["call_id"] not in answered
            valid.append(item)
        else:
            lacks_reasoning = lacks_reasoning and is_call
            valid.append(_without_id(item) if lacks_reasoning and item["type"] in CALLS else item)
    return valid


def _answered(items: list[Item]) -> set[object]:
    return {item.get("call_id") for item in items if str(item.get("type")).endswith("_output")}


def _without_id(item: Item) -> Item:
    return {name: value for name, value in item.items() if name != "id"}
