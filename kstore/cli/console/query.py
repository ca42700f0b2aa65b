"""The records that a request of the page asks for, and their form in the response."""

from typing import TYPE_CHECKING

from kstore._native.batches.record import Record
from kstore.cli.clients.pool import Pool
from kstore.cli.clients.survey import Survey
from kstore.cli.console import arguments
from kstore.cli.terminal.errors import UsageError
from kstore.cli.values.decoder import FORMS, PARTS, Content, Decoder, undecoded
from kstore.cli.values.filters import RecordFilter, in_any_case, parse_hex
from kstore.model import LONG_MAX, READ_COMMITTED, READ_UNCOMMITTED, JsonObject, uuid_to_text

if TYPE_CHECKING:
    from kstore.cli.values.registry import Registry

SHOWN_CHARACTERS, SHOWN_BINARY_BYTES = 64 * 1024, 4 * 1024
SHOWN_HEADERS, SHOWN_HEADER_CHARACTERS = 100, 4 * 1024


class Query:
    """`undecoded` is the reason why the filter has seen only the bytes of some record, and may have missed it."""

    def __init__(self, body: JsonObject, registry: Registry | None) -> None:
        """Raises UsageError."""
        self.topic = arguments.text(body, "topic")
        self._topic_id = arguments.optional(body, "id", str)
        # Timestamps need not rise with the offsets, so each record is compared with the times.
        from_ms, self.until_ms = (arguments.optional(body, name, int) for name in ("from_ms", "until_ms"))
        self._times = range(
            -LONG_MAX - 1 if from_ms is None else from_ms, LONG_MAX if self.until_ms is None else self.until_ms
        )
        self.isolation = READ_UNCOMMITTED if arguments.optional(body, "uncommitted", bool) else READ_COMMITTED
        forms = (arguments.choice(body, f"{part}_format", FORMS) for part in PARTS)
        self.decode = Decoder(self.topic, registry, *forms).decode
        search, key, field = (arguments.optional(body, name, str) for name in ("search", "key", "field"))
        # A pasted text often has a space at its end. A key may really have one.
        search = search and (search.strip() or search)
        self._filters = [
            RecordFilter(
                in_any_case(search) if search else None, each, [field] if field else [], parse_hex(search or "")
            )
            for each in ({key, key.strip() or key} if key else {None})
        ]
        self.has_conditions = self._filters[0].has_conditions
        self.undecoded: str | None = None

    def survey(self, pool: Pool) -> Survey:
        """Raises CommandError, and UsageError if the topic is no longer the one whose offsets the page has."""
        survey = Survey(pool, [self.topic])
        if self._topic_id not in (None, uuid_to_text(survey.topic_ids[self.topic])):
            raise UsageError(f"These records no longer exist, because {self.topic} was deleted and created again.")
        return survey

    def is_match(self, record: Record) -> bool:
        return record.timestamp in self._times and any(
            each.is_match(record, self._decode_for_filter) for each in self._filters
        )

    def _decode_for_filter(self, record: Record, part: str) -> Content | None:
        content = self.decode(record, part)
        if content is not None and content.error is not None:
            self.undecoded = content.error
        return content

    def row(self, partition: int, record: Record) -> JsonObject:
        headers = record.headers[:SHOWN_HEADERS]
        return {
            "partition": partition,
            "offset": record.offset,
            "timestamp": record.timestamp,
            **{part: _shown(self.decode(record, part)) for part in PARTS},
            "headers": [
                [
                    name[:SHOWN_HEADER_CHARACTERS],
                    None if data is None else _shown(undecoded(data), SHOWN_HEADER_CHARACTERS),
                ]
                for name, data in headers
            ],
            "header_count": len(record.headers),
        }


def _shown(content: Content | None, characters: int = SHOWN_CHARACTERS) -> JsonObject | None:
    """`text` or `hex`, with the whole `size`. Long data `is_cut`."""
    if content is None:
        return None
    data, text, form, schema_id, error = content
    facts: JsonObject = {"size": len(data), "form": form, "schema_id": schema_id, "error": error}
    if content.is_binary and data:
        return facts | {"hex": data[:SHOWN_BINARY_BYTES].hex(" "), "is_cut": len(data) > SHOWN_BINARY_BYTES}
    return facts | {"text": text[:characters], "is_cut": len(text) > characters}
