"""Judges windows with the validators of google-genai and botocore. Reads one JSON line for each:
[format, system or null, messages]. Prints each refusal, then the number of windows."""

import json
import re
import sys

from botocore.loaders import Loader
from botocore.model import ServiceModel
from botocore.validate import validate_parameters
from fastpaca._append import with_bytes
from google.genai import types

SERVICE = ServiceModel(Loader().load_service_model("bedrock-runtime", "service-2"))
CONVERSE = SERVICE.operation_model("Converse").input_shape


def gemini(system, contents):
    for content in [*contents, *([system] if system else [])]:
        types.Content.model_validate(content)


def bedrock(system, messages):
    request = {"modelId": "model", "messages": messages, **({"system": system} if system else {})}
    validate_parameters(with_bytes(request, {"for": "bedrock"}), CONVERSE)
    constraints(request, CONVERSE)


def constraints(value, shape):
    """botocore leaves these constraints of its model to the service."""
    if shape.type_name == "list":
        for each in value:
            constraints(each, shape.member)
    elif shape.type_name == "structure" and not shape.is_document_type:
        for name, member in value.items():
            if name != "modelId":
                constraints(member, shape.members[name])
    elif shape.type_name == "blob" and not isinstance(value, bytes):
        raise ValueError(f"{shape.name} would be encoded twice")
    elif shape.type_name == "string":
        rules = shape.metadata
        fits = len(value) <= rules.get("max", len(value)) and value in rules.get("enum", [value])
        if not fits or not re.fullmatch(rules.get("pattern", "(?s).*"), value):
            raise ValueError(f"{value!r} is no {shape.name}")


count = 0
for count, line in enumerate(sys.stdin, 1):
    provider, *request = json.loads(line)
    try:
        {"gemini": gemini, "bedrock": bedrock}[provider](*request)
    except Exception as error:
        print(json.dumps(f"for={provider}: {error}")[:1000])
print(count)
