"""The note that `kstore remote restore` keeps in the folder of the topic that it creates. It is a JSON object."""

import json
from collections.abc import Mapping
from typing import NamedTuple

MAX_NOTE_BYTES = 1 << 20


class RestoreNote(NamedTuple):
    # The folder of the source topic, and the names of the saved manifests that were chosen, by partition.
    source: str
    manifests: Mapping[str, str]
    # Those from the command line.
    settings: Mapping[str, str]
    # Until this is true, the folder has only a part of the records.
    is_copied: bool = False

    def encode(self) -> bytes:
        return json.dumps(self._asdict(), sort_keys=True).encode()


def decode_note(content: bytes) -> RestoreNote | None:
    """None for a damaged note, which must not keep anyone from the records."""
    try:
        note = RestoreNote(**json.loads(content))
        texts = [note.source, *note.manifests.values(), *note.settings.values()]
    except ValueError, TypeError, AttributeError, RecursionError:
        return None
    return note if isinstance(note.is_copied, bool) and all(isinstance(each, str) for each in texts) else None
