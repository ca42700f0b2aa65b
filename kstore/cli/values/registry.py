"""The schemas of a registry, as functions that read payloads.

A failure is remembered for some seconds, so that a registry that is down does not cost each record a timeout.
"""

import threading
import time
from collections.abc import Callable
from functools import lru_cache, partial
from typing import NamedTuple, TypeVar

from cachetools import TTLCache
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, SchemaRegistryError

from kstore.cli.values.avro import avro_reader
from kstore.cli.values.framing import DecodeError, ReadPayload, SchemaId
from kstore.cli.values.protobuf import protobuf_reader

TIMEOUT_S = 5
RETRY_S = 10
KEPT_SCHEMAS = 1000
NOT_FOUND = 404
# With this format, a registry sends Protobuf compiled and not as source.
COMPILED = "serialized"

Response = TypeVar("Response")


class SchemaReader(NamedTuple):
    form: str
    read: ReadPayload


class Registry:
    """Several threads may use it. `reader_of` raises DecodeError."""

    def __init__(self, url: str, login: str | None, now_s: Callable[[], float] = time.monotonic) -> None:
        """`login` is USER:PASSWORD."""
        config = {"url": url, "timeout": TIMEOUT_S, "max.retries": 0}
        self._client = SchemaRegistryClient(config | ({"basic.auth.user.info": login} if login else {}))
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
                return self._compile(self._schema(schema_id))
            except DecodeError as error:
                failure = str(error)
            except Exception as error:  # the errors of the formats' libraries have no common class
                failure = f"schema {schema_id} cannot be used: {error!r:.200}"
            self._failures[schema_id] = failure
            raise DecodeError(failure)

    def _compile(self, schema: Schema) -> SchemaReader:
        if schema.schema_type == "JSON":
            return SchemaReader("json", bytes.decode)
        references: dict[str, str] = {}
        self._add_references(schema, references)
        if schema.schema_type == "PROTOBUF":
            return SchemaReader("protobuf", protobuf_reader(schema.schema_str, references))
        return SchemaReader("avro", avro_reader(schema.schema_str, references.values()))

    def _add_references(self, schema: Schema, found: dict[str, str]) -> None:
        """Each is read by its id, because Karapace compiles Protobuf only there."""
        for each in schema.references or ():
            if each.name not in found:
                request = partial(self._client.get_version, each.subject, each.version, deleted=True)
                referenced = self._schema(self._ask(f"version {each.version} of {each.subject}", request).schema_id)
                self._add_references(referenced, found)
                found[each.name] = referenced.schema_str

    def _schema(self, schema_id: SchemaId) -> Schema:
        get = self._client.get_schema if isinstance(schema_id, int) else self._client.get_schema_by_guid
        return self._ask(f"schema {schema_id}", partial(get, schema_id, fmt=COMPILED))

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
