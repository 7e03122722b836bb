"""The passages that a window recalls for its question. Only the model's request gets them, so that
they are in no history of a run."""

from dataclasses import replace

from pydantic_ai.messages import ModelMessage, ModelRequest, ToolReturnPart, UserPromptPart


def with_passages(messages: list[ModelMessage], passages: UserPromptPart) -> list[ModelMessage]:
    """Puts the passages before the newest question, unless an earlier attempt has done so."""
    if any(part is passages for message in messages for part in message.parts):
        return messages
    for index, message in reversed(list(enumerate(messages))):
        if not isinstance(message, ModelRequest):
            continue
        parts = list(message.parts)
        prompts = [at for at, part in enumerate(parts) if isinstance(part, UserPromptPart)]
        # A tool may return content in the user's name.
        if prompts and not any(isinstance(part, ToolReturnPart) for part in parts):
            parts.insert(prompts[0], passages)
            return [*messages[:index], replace(message, parts=parts), *messages[index + 1 :]]
    return messages
