"""The schemas of a registry, as functions that read payloads.

A failure is remembered for some seconds, so that a registry that is down does not cost each record a timeout.
An id is unique only within a context of the registry, which the subject of the topic selects.
"""

import re
import threading
import time
from base64 import b64decode
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache, partial
from typing import NamedTuple

from cachetools import TTLCache
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, SchemaRegistryError

from kstore.cli.terminal.output import warn
from kstore.cli.values.avro import avro_reader
from kstore.cli.values.framing import DecodeError, ReadPayload, SchemaId
from kstore.cli.values.protobuf import ROOT, protobuf_reader
from kstore.cli.values.protoc import compile_sources

TIMEOUT_S = 5
RETRY_S = 10
KEPT_SCHEMAS = 1000
NOT_FOUND = 404
# A record may have the schema of another subject, as a copy in another topic has.
OF_OTHER_SUBJECT = (400, 403, NOT_FOUND, 422)
# The formats in which a registry sends Protobuf.
SOURCE, COMPILED = None, "serialized"
CONTEXT = re.compile(r":\.[^:]*:")
MAP_FIELD = re.compile(r"\bmap\s*<")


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
        self._failures: TTLCache[tuple[SchemaId, str] | None, str] = TTLCache(KEPT_SCHEMAS, RETRY_S, now_s)
        self.reader_of = lru_cache(KEPT_SCHEMAS)(self._load)

    def _load(self, schema_id: SchemaId, subject: str) -> SchemaReader:
        with self._lock:
            if failure := self._failures.get((schema_id, subject)) or self._failures.get(None):
                raise DecodeError(failure)
            try:
                return self._new_reader(schema_id, subject)
            except DecodeError as error:
                failure = str(error)
            except Exception as error:  # the errors of the formats' libraries have no common class
                failure = f"schema {schema_id} cannot be used: {error!r:.200}"
            self._failures[schema_id, subject] = failure
            raise DecodeError(failure)

    def _new_reader(self, schema_id: SchemaId, subject: str) -> SchemaReader:
        schema, owner = self._schema(schema_id, subject, SOURCE)
        if schema.schema_type == "JSON":
            return SchemaReader("json", bytes.decode)
        if schema.schema_type != "PROTOBUF":
            references = self._references(schema, owner, SOURCE)
            return SchemaReader("avro", avro_reader(schema.schema_str, references.values()))
        with suppress(DecodeError, ValueError, TypeError, KeyError):
            files = self._files(*self._schema(schema_id, subject, COMPILED), COMPILED)
            compiled = {name: b64decode(each, validate=True) for name, each in files.items()}
            return SchemaReader("protobuf", protobuf_reader(compiled))
        # The source is the second choice. Karapace needs it, because it cannot compile references and maps.
        compiled = compile_sources(self._files(schema, owner, SOURCE), ROOT)
        has_maps = bool(MAP_FIELD.search(schema.schema_str))
        return SchemaReader("protobuf", protobuf_reader(compiled, has_hidden_types=has_maps))

    def _files(self, schema: Schema, owner: str, form: str | None) -> dict[str, str]:
        return self._references(schema, owner, form) | {ROOT: schema.schema_str}

    def _references(self, schema: Schema, owner: str, form: str | None) -> dict[str, str]:
        """Also the indirect ones. Each comes after its own references. They are in the context of their `owner`."""
        found: dict[str, str] = {}
        context = CONTEXT.match(owner)
        for each in schema.references or ():
            subject = context[0] + each.subject if context and not CONTEXT.match(each.subject) else each.subject
            request = partial(self._clients[form].get_version, subject, each.version, deleted=True, fmt=form)
            referenced = self._ask(f"version {each.version} of {subject}", request).schema
            found |= self._references(referenced, subject, form) | {each.name: referenced.schema_str}
        return found

    def _schema(self, schema_id: SchemaId, subject: str, form: str | None) -> tuple[Schema, str]:
        """The schema, and its subject if the registry names that. The client's own methods leave it out."""
        get = self._clients[form]._rest_client.get
        query = {"referenceFormat": "qualified"} | ({"format": form} if form else {})

        def request() -> tuple[Schema, str]:
            if isinstance(schema_id, str):
                found = get(f"schemas/guids/{schema_id}", query)
            else:
                try:
                    found = get(f"schemas/ids/{schema_id}", query | {"subject": subject})
                except SchemaRegistryError as error:
                    if error.http_status_code not in OF_OTHER_SUBJECT:
                        raise
                    found = get(f"schemas/ids/{schema_id}", query)
                    if form is SOURCE and self._may_have_contexts():
                        warn(
                            f"{subject} has no schema {schema_id}: the schema from the default context is used"
                            " instead, and may differ"
                        )
            return Schema.from_dict(found), found.get("subject") or ""

        return self._ask(f"schema {schema_id}", request)

    def _may_have_contexts(self) -> bool:
        try:
            return any(each != "." for each in self._clients[SOURCE]._rest_client.get("contexts", {}))
        except SchemaRegistryError as error:
            return bool(error.http_status_code != NOT_FOUND)

    def _ask[Response](self, what: str, request: Callable[[], Response]) -> Response:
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
