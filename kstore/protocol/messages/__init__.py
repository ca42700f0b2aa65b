"""Declarations of Kafka's messages, in a module with the name of each API. It is imported at its first use."""

from functools import cache
from importlib import import_module
from importlib.util import find_spec

from kstore.protocol.api_keys import Api, api_name
from kstore.protocol.schema import Message


@cache
def schema(api_key: int) -> tuple[type[Message], type[Message]]:
    """The request and response classes of an API. Raises KeyError for one that has no table."""
    try:
        module = import_module(_module_name(Api(api_key)))
    except ValueError, ModuleNotFoundError:
        raise KeyError(api_key) from None
    name = api_name(api_key)
    return getattr(module, f"{name}Request"), getattr(module, f"{name}Response")


@cache
def declared_api_keys() -> tuple[int, ...]:
    return tuple(api for api in Api if find_spec(_module_name(api)))


def _module_name(api: Api) -> str:
    return f"{__name__}.{api.name.lower()}"
