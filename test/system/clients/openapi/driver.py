"""Makes the calls of standard input with the generated Python client. See ../openapi.test.ts.

It uses only the declared fields of the models, so a field that they lack is noticed.
"""

import inspect
import json
import sys
import typing
from datetime import datetime
from enum import Enum

import openapi_client
from pydantic import BaseModel


def class_in(annotation):
    """Returns the model or enum in a type such as Optional[List[Model]], or None."""
    if inspect.isclass(annotation) and issubclass(annotation, (BaseModel, Enum)):
        return annotation
    return next(filter(None, map(class_in, typing.get_args(annotation))), None)


def fields_of(model):
    fields = model.model_fields.items()
    return {
        field.alias or name: (name, field.annotation)
        for name, field in fields
        if name != "additional_properties"
    }


def build(annotation, value):
    found = class_in(annotation)
    if found is None:
        return value
    if isinstance(value, list):
        return [build(found, item) for item in value]
    if issubclass(found, Enum):
        return found(value)
    fields = fields_of(found)
    return found(**{fields[key][0]: build(fields[key][1], item) for key, item in value.items()})


def dump(value):
    if isinstance(value, BaseModel):
        fields = fields_of(type(value)).items()
        return {key: dump(getattr(value, name)) for key, (name, _) in fields}
    if isinstance(value, list):
        return [dump(item) for item in value]
    if isinstance(value, datetime):
        return value.isoformat()
    return value.value if isinstance(value, Enum) else value


def call(client, path, request):
    service, method = path.split("/")
    api = getattr(openapi_client, f"{service}Api")(client)
    [name] = [one for one in dir(api) if one.replace("_", "") == (service + method).lower()]
    function = getattr(api, name)
    parameter = next(iter(inspect.signature(function).parameters.values()))
    try:
        return {"response": dump(function(build(parameter.annotation, request)))}
    except openapi_client.ApiException as error:
        return {"error": dump(openapi_client.ConnectError.from_json(error.body))}


with openapi_client.ApiClient(openapi_client.Configuration(host=sys.argv[1])) as api_client:
    json.dump([call(api_client, *one) for one in json.load(sys.stdin)], sys.stdout)
