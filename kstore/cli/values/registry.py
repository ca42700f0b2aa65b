"""The schemas of a registry, as functions that read payloads.

A failure is remembered for some seconds, so that a registry that is down does not cost each record a timeout.
"""

import threading
import time
from base64 import b64decode
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache, partial
from typing import NamedTuple, TypeVar

from cachetools import TTLCache
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, SchemaRegistryError

from kstore.cli.values.avro import avro_reader
from kstore.cli.values.framing import DecodeError, ReadPayload, SchemaId
from kstore.cli.values.protobuf import ROOT, protobuf_reader
from kstore.cli.values.protoc import compile_sources

TIMEOUT_S = 5
RETRY_S = 10
KEPT_SCHEMAS = 1000
NOT_FOUND = 404
# The formats in which a registry sends Protobuf.
SOURCE, COMPILED = None, "serialized"

Response = TypeVar("Response")


class SchemaReader(NamedTuple):
    form: str
    read: ReadPayload


class Registry:
    """Several threads may use it. `reader_of` raises DecodeError."""

    def __init__(self, url: str, login: str | None, now_s: Callable[[], float] = time.monotonic) -> None:
        """`login` is USER:PASSWORD."""
        config = {"url": url, "timeout": TIMEOUT_S, "max.retries": 0}
        config |= {"basic.auth.user.info": login} if login else {}
        # One client for each format, because its cache does not tell them apart.
        self._clients = {each: SchemaRegistryClient(config) for each in (SOURCE, COMPILED)}
        self._url = url
        self._lock = threading.Lock()
        # The key None has the failure of the whole registry.
        self._failures: TTLCache[SchemaId | None, str] = TTLCache(KEPT_SCHEMAS, RETRY_S, now_s)
        self.reader_of = lru_cache(KEPT_SCHEMAS)(self._load)

    def _load(self, schema_id: SchemaId) -> SchemaReader:
        with self._lock:
            if failure := self._failures.get(schema_id) or self._failures.get(None):
                raise DecodeError(failure)
            try:
                return self._new_reader(schema_id)
            except DecodeError as error:
                failure = str(error)
            except Exception as error:  # the errors of the formats' libraries have no common class
                failure = f"schema {schema_id} cannot be used: {error!r:.200}"
            self._failures[schema_id] = failure
            raise DecodeError(failure)

    def _new_reader(self, schema_id: SchemaId) -> SchemaReader:
        schema = self._schema(schema_id, SOURCE)
        if schema.schema_type == "JSON":
            return SchemaReader("json", bytes.decode)
        if schema.schema_type == "PROTOBUF":
            return SchemaReader("protobuf", self._protobuf_reader(schema_id))
        return SchemaReader("avro", avro_reader(schema.schema_str, self._references(schema, SOURCE).values()))

    def _protobuf_reader(self, schema_id: SchemaId) -> ReadPayload:
        """The source is the second choice. Karapace needs it, because it cannot compile references and maps."""

        def files(form: str | None) -> dict[str, str]:
            schema = self._schema(schema_id, form)
            return self._references(schema, form) | {ROOT: schema.schema_str}

        with suppress(DecodeError, ValueError, TypeError, KeyError):
            return protobuf_reader({name: b64decode(each, validate=True) for name, each in files(COMPILED).items()})
        return protobuf_reader(compile_sources(files(SOURCE), ROOT))

    def _references(self, schema: Schema, form: str | None) -> dict[str, str]:
        """Also the indirect ones. Each comes after its own references."""
        found: dict[str, str] = {}
        for each in schema.references or ():
            request = partial(self._clients[form].get_version, each.subject, each.version, deleted=True, fmt=form)
            referenced = self._ask(f"version {each.version} of {each.subject}", request).schema
            found |= self._references(referenced, form) | {each.name: referenced.schema_str}
        return found

    def _schema(self, schema_id: SchemaId, form: str | None) -> Schema:
        client = self._clients[form]
        get = client.get_schema if isinstance(schema_id, int) else client.get_schema_by_guid
        return self._ask(f"schema {schema_id}", partial(get, schema_id, fmt=form))

    def _ask(self, what: str, request: Callable[[], Response]) -> Response:
        registry = f"the schema registry {self._url}"
        try:
            return request()
        except SchemaRegistryError as error:
            if error.http_status_code == NOT_FOUND:
                raise DecodeError(f"{registry} has no {what}") from None
            raise DecodeError(
                f"{registry} refuses {what}: HTTP {error.http_status_code}, {error.error_message!s:.200}"
            ) from None
        except Exception as error:  # the client passes on the errors of its HTTP library
            failure = self._failures[None] = f"{registry} sends no schemas: {error!s:.200}"
            raise DecodeError(failure) from None
