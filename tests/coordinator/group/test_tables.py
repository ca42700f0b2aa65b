"""The keys of the records of consumer and share groups."""

import pytest

from kstore.coordinator.group.tables import encode_key


def test_strings_have_their_length_in_front():
    assert encode_key(5, b"group", b"m") == b"\0\x05\0\x05group\0\x01m"
    assert encode_key(5, b"", b"") == b"\0\x05\0\0\0\0"
    assert encode_key(258, b"g", None) == b"\x01\x02\0\x01g"


@pytest.mark.parametrize(("group_id", "name"), [(bytes(2**15), None), (b"g", bytes(2**15))], ids=["group", "name"])
def test_string_whose_length_does_not_fit_is_refused(group_id, name):
    with pytest.raises(ValueError, match="32768 bytes"):
        encode_key(5, group_id, name)
