"""Record as a Python object."""

import copy
import pickle

import pytest

from kstore._native.batches.record import Record

RECORD = Record(1, 2, b"k", b"v", (("a", b"b"),))
# RECORD as an earlier build has pickled it.
PICKLED = (
    b"\x80\x04\x95n\x00\x00\x00\x00\x00\x00\x00\x8c\x1dkstore._native.batches.record\x94\x8c\x15__pyx_unpickle_Record"
    b"\x94\x93\x94h\x00\x8c\x06Record\x94\x93\x94J`\xf6P\x02N\x87\x94R\x94(\x8c\x01a\x94C\x01b\x94\x86\x94\x85\x94C\x01k"
    b"\x94K\x01K\x02C\x01v\x94t\x94b."
)


def test_fields_can_be_read_but_not_changed() -> None:
    assert (RECORD.key, RECORD.value, RECORD.headers) == (b"k", b"v", (("a", b"b"),))
    for name in ("offset", "timestamp", "key", "value", "headers"):
        with pytest.raises(AttributeError):
            setattr(RECORD, name, None)
        with pytest.raises(AttributeError):
            delattr(RECORD, name)


def test_record_can_be_pickled_and_copied() -> None:
    assert pickle.loads(pickle.dumps(RECORD)) == copy.copy(RECORD) == copy.deepcopy(RECORD) == RECORD
    assert pickle.loads(PICKLED) == RECORD
