"""Text that other users have chosen cannot control the terminal."""

import io
import json

import pytest

from kstore.cli.commands.log.rows import fields_text
from kstore.cli.terminal.output import cell_text, encode_json, heading

CONTROLS = ["\x1b[31m", "\x7f", "\x85", "\x9b31m", "\u2028", "\u202e", "\u2067"]


@pytest.mark.parametrize("control", CONTROLS, ids=ascii)
def test_json_escapes_controls_and_keeps_its_value(control: str) -> None:
    row = {f"key{control}": [f"a\\{control}b"]}
    assert encode_json(row).isprintable()
    assert json.loads(encode_json(row)) == row


def test_json_keeps_other_characters_readable() -> None:
    assert encode_json({"value": "주문 é"}) == '{"value":"주문 é"}'


@pytest.mark.parametrize("control", CONTROLS, ids=ascii)
def test_text_escapes_controls(control: str) -> None:
    for text in (cell_text(control), heading(control, io.StringIO()), fields_text({control: control})):
        assert text.isprintable()
