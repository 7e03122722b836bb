"""Reads a list of `messages`, and prints for each why mistral-common refuses it, or null."""

import json
import sys

from mistral_common.protocol.instruct.request import ChatCompletionRequest
from mistral_common.protocol.instruct.validator import ValidationMode, get_validator
from mistral_common.tokens.tokenizers.base import TokenizerVersion

# That of Mistral Small 3, and the newest.
VERSIONS = (TokenizerVersion.v7, list(TokenizerVersion)[-1])
VALIDATORS = [get_validator(version, ValidationMode.serving) for version in VERSIONS]


def refusal(messages):
    try:
        request = ChatCompletionRequest.from_openai(messages=messages, model="mistral")
        # The older models cannot hear.
        for validator in VALIDATORS[-1:] if '"input_audio"' in json.dumps(messages) else VALIDATORS:
            validator.validate_request(request)
    except Exception as error:
        return repr(error)
    return None


print(json.dumps([refusal(messages) for messages in json.load(sys.stdin)]))
