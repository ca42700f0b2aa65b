"""Each implementation in src/ks_crc32c.c has the values of the package crc32c."""

import random
import subprocess
from pathlib import Path
from typing import Any

import pytest
from cffi import FFI
from crc32c import crc32c

SOURCE = Path(__file__).resolve().parents[2] / "src" / "ks_crc32c.c"
DATA = random.Random(1).randbytes(70_000)

ffi = FFI()
ffi.cdef(
    """
    uint32_t ks_crc32c(uint32_t before, const uint8_t *p, size_t size);
    uint32_t ks_crc32c_by_table(uint32_t before, const uint8_t *p, size_t size);
    bool ks_crc32c_has_instructions(void);
    """
)


@pytest.fixture(scope="module")
def library(tmp_path_factory: pytest.TempPathFactory) -> Any:
    """A library of its own, because the Cython modules hide the functions of the C core."""
    built = tmp_path_factory.mktemp("crc32c") / "crc32c.so"
    subprocess.run(["cc", "-std=c23", "-O2", "-shared", "-fPIC", "-o", built, SOURCE], check=True)
    return ffi.dlopen(str(built))


@pytest.fixture(params=["ks_crc32c", "ks_crc32c_by_table"])
def function(request: pytest.FixtureRequest, library: Any) -> Any:
    return getattr(library, request.param)


def test_every_size_and_alignment_has_the_value_of_the_package(function: Any) -> None:
    p = ffi.from_buffer("uint8_t[]", DATA)
    for start in range(9):
        for size in (*range(1600), 65_537):
            assert function(0, p + start, size) == crc32c(DATA[start : start + size]), (start, size)


def test_crc_continues_from_that_of_the_preceding_bytes(function: Any) -> None:
    for cut in range(41):
        assert function(crc32c(DATA[:cut]), DATA[cut:40], 40 - cut) == crc32c(DATA[:40])
        assert function(crc32c(DATA[:cut]), DATA[cut:2000], 2000 - cut) == crc32c(DATA[:2000])


def test_each_byte_value_has_the_value_of_the_package(function: Any) -> None:
    for value in range(256):
        assert function(0, bytes([value]), 1) == crc32c(bytes([value]))


def test_instructions_are_used_if_the_cpu_has_them(library: Any) -> None:
    features = set(Path("/proc/cpuinfo").read_text().split())
    assert library.ks_crc32c_has_instructions() == bool(features & {"sse4_2", "crc32"})
