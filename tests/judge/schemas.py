"""A small schema registry over HTTP, and confluent-kafka's serializers for one order in each format."""

import json
import threading
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from decimal import Decimal
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any
from urllib.parse import unquote, urlsplit
from uuid import UUID

from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format, timestamp_pb2

# Takes the id of an order and the name of its customer.
Serialize = Callable[[int, str], bytes]

PLACED = datetime(2024, 5, 1, 12, tzinfo=UTC)
AVRO_CUSTOMER = '{"type": "record", "name": "shop.Customer", "fields": [{"name": "name", "type": "string"}]}'
AVRO_ORDER = """{"type": "record", "name": "shop.Order", "fields": [
    {"name": "id", "type": "int"},
    {"name": "customer", "type": ["null", "shop.Customer"]},
    {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 8, "scale": 2}},
    {"name": "placed", "type": {"type": "long", "logicalType": "timestamp-millis"}}]}"""
PROTOBUF_CUSTOMER = """name: "customer.proto" package: "shop" syntax: "proto3"
    message_type { name: "Customer" field { name: "name" number: 1 type: TYPE_STRING } }"""
PROTOBUF_ORDER = """name: "order.proto" package: "shop" syntax: "proto3"
    dependency: ["customer.proto", "google/protobuf/timestamp.proto"]
    message_type { name: "Other" }
    message_type { name: "Events" nested_type { name: "Order"
        field { name: "id" number: 1 type: TYPE_INT32 }
        field { name: "customer" number: 2 type: TYPE_MESSAGE type_name: ".shop.Customer" }
        field { name: "placed" number: 3 type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp" } } }"""


class FakeRegistry(HTTPServer):
    """The version of a schema is its id. It sends Protobuf as it was registered, and cannot compile it."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.schemas: list[dict[str, Any]] = []
        self.request_count = 0
        self.is_down = False
        self.login: str | None = None


class _Handler(BaseHTTPRequestHandler):
    server: FakeRegistry

    def do_POST(self) -> None:
        schema = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if schema not in self.server.schemas:
            self.server.schemas.append(schema)
        self._send_schema(self.server.schemas.index(schema) + 1)

    def do_GET(self) -> None:
        self.server.request_count += 1
        login, last = self.server.login, urlsplit(self.path).path.rpartition("/")[2]
        if self.server.is_down:
            return
        if login and self.headers["Authorization"] != f"Basic {b64encode(login.encode()).decode()}":
            self._send(401, {"error_code": 401, "message": "Unauthorized"})
        else:
            self._send_schema(UUID(last).int if "/guids/" in self.path else int(last) if last.isdecimal() else 0)

    def _send_schema(self, number: int) -> None:
        if not 0 < number <= len(self.server.schemas):
            self._send(404, {"error_code": 40403, "message": "Schema not found"})
            return
        content = self.server.schemas[number - 1] | {"id": number, "guid": str(UUID(int=number))}
        _, kind, subject, *_ = urlsplit(self.path).path.split("/")
        if kind == "subjects":
            content |= {"subject": unquote(subject), "version": number}
        if "format=serialized" in self.path and content["schema"].startswith("syntax"):
            self._send(500, "Internal Server Error")
        else:
            self._send(200, content)

    def _send(self, status: int, content: object) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(content).encode())

    def log_message(self, *_arguments: object) -> None:
        """Tests read standard error."""


@contextmanager
def running_registry() -> Iterator[FakeRegistry]:
    with FakeRegistry() as registry:
        threading.Thread(target=registry.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield registry
        finally:
            registry.shutdown()


def reference_to(client: SchemaRegistryClient, name: str, schema: Schema) -> SchemaReference:
    client.register_schema(name, schema)
    return SchemaReference(name, name, client.lookup_schema(name, schema).version)


def avro_orders(client: SchemaRegistryClient) -> Serialize:
    customer = reference_to(client, "shop.Customer", Schema(AVRO_CUSTOMER, "AVRO"))
    write = AvroSerializer(client, Schema(AVRO_ORDER, "AVRO", [customer]))
    context, same = SerializationContext("avro", MessageField.VALUE), {"price": Decimal("12.50"), "placed": PLACED}
    return lambda number, name: write({"id": number, "customer": {"name": name}, **same}, context)


def protobuf_orders(client: SchemaRegistryClient) -> Serialize:
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
    for text in (PROTOBUF_CUSTOMER, PROTOBUF_ORDER):
        pool.Add(text_format.Parse(text, descriptor_pb2.FileDescriptorProto()))
    order = message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Events.Order"))
    write, context = ProtobufSerializer(order, client), SerializationContext("protobuf", MessageField.VALUE)
    placed = {"seconds": int(PLACED.timestamp())}
    return lambda number, name: write(order(id=number, customer={"name": name}, placed=placed), context)


def json_orders(client: SchemaRegistryClient) -> Serialize:
    customer = reference_to(client, "customer.json", Schema('{"type": "object"}', "JSON"))
    schema = Schema('{"title": "Order", "properties": {"customer": {"$ref": "customer.json"}}}', "JSON", [customer])
    write, context = JSONSerializer(schema, client), SerializationContext("json", MessageField.VALUE)
    return lambda number, name: write({"id": number, "customer": {"name": name}}, context)


def orders_in_all_formats(url: str, name: str) -> list[bytes]:
    """Order 0 in Avro, 1 in Protobuf, and 2 with JSON Schema."""
    client = SchemaRegistryClient({"url": url})
    return [each(client)(number, name) for number, each in enumerate((avro_orders, protobuf_orders, json_orders))]


def avro_of(url: str, schema: str, value: object) -> bytes:
    return AvroSerializer(SchemaRegistryClient({"url": url}), schema)(
        value, SerializationContext("t", MessageField.KEY)
    )
