"""Mutated znodes of ACLs and users are parsed, or refused as damaged. `KSTORE_FUZZ_RUNS` asks for more."""

import os
import random

import pytest

from kstore.cluster.zk import znodes
from kstore.cluster.zk.registries import acl_znodes, user_znodes
from kstore.errors import CorruptMetadataError
from kstore.security.scram_credential import ScramCredential
from tests.server.access.scene import acl

RUNS = int(os.environ.get("KSTORE_FUZZ_RUNS", "1500"))
PIECES = (b"", b"a", b"7", b'"', b"null", b"[]", b"{}", b",", b"=", b":", b"/", b"\xff", b"\\ud800", b"[" * 3000)
LITERAL, PREFIXED = acl("alice", "Read Topic orders"), acl("bob", "!All Group g... 10.0.0.1")

PARSERS = {
    "acls": (acl_znodes.acls_json([LITERAL, PREFIXED]), lambda data: acl_znodes.parse_acls(LITERAL.pattern, data)),
    "literal change": (
        acl_znodes.encode_change(LITERAL.pattern),
        lambda data: acl_znodes.parse_change("/kafka-acl-changes/1", data),
    ),
    "prefixed change": (
        acl_znodes.encode_change(PREFIXED.pattern),
        lambda data: acl_znodes.parse_change("/kafka-acl-extended-changes/1", data),
    ),
    "user change": (znodes.config_change_json("users/alice"), lambda data: user_znodes.parse_change("/change", data)),
    "credential": (
        user_znodes.format_credential(ScramCredential(b"salt", b"stored", b"server", 4096)).encode(),
        lambda data: user_znodes.parse_credential("/user", data.decode("latin-1")),
    ),
}


@pytest.mark.parametrize("name", PARSERS)
def test_mutations_are_parsed_or_refused(name):
    valid, parse = PARSERS[name]
    chance, refused = random.Random(name), 0
    for _ in range(RUNS):
        data = bytearray(valid)
        for _ in range(chance.randint(1, 3)):
            position = chance.randrange(len(data) + 1)
            data[position : position + chance.randrange(12)] = chance.choice(PIECES)
        try:
            parse(bytes(data))
        except CorruptMetadataError:
            refused += 1
    assert 0 < refused < RUNS
