"""Compiles the source of Protobuf schemas, with the protoc of grpcio-tools in a process of its own."""

import re
import subprocess
import sys
from collections.abc import Iterable, Mapping
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory

from google.protobuf import descriptor_pool
from google.protobuf.descriptor_pb2 import FileDescriptorProto, FileDescriptorSet

IMPORT = re.compile(r"""\bimport\s+(?:public\s+|weak\s+)?["']([^"']+)""")
TIMEOUT_S = 60


def compile_sources(sources: Mapping[str, str], root: str) -> dict[str, bytes]:
    """The FileDescriptorProto of `root` and of all its imports, by name. Raises ValueError, OSError."""
    imported = {name for text in sources.values() for name in IMPORT.findall(text)} - sources.keys()
    with TemporaryDirectory() as directory:
        for name, text in sources.items():
            if Path(name).is_absolute() or ".." in Path(name).parts:
                raise ValueError(f"the reference {name!r} is no relative path")
            path = Path(directory, "sources", name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text, "utf-8")
        Path(directory, "in").write_bytes(
            FileDescriptorSet(file=_built_in_files(imported).values()).SerializeToString()
        )
        options = ("--proto_path=sources", "--descriptor_set_in=in", "--descriptor_set_out=out", "--include_imports")
        command = [sys.executable, "-m", "grpc_tools.protoc", *options, root]
        ran = subprocess.run(command, cwd=directory, capture_output=True, timeout=TIMEOUT_S, check=False)
        if ran.returncode:
            raise ValueError(ran.stderr.decode("utf-8", "replace").strip())
        files = FileDescriptorSet.FromString(Path(directory, "out").read_bytes()).file
    return {each.name: each.SerializeToString() for each in files}


def _built_in_files(names: Iterable[str]) -> dict[str, FileDescriptorProto]:
    files: dict[str, FileDescriptorProto] = {}
    for name in names:
        with suppress(KeyError):  # protoc reports the missing file with its line
            files[name] = FileDescriptorProto.FromString(built_in(name))
            files |= _built_in_files(files[name].dependency)
    return files


def built_in(name: str) -> bytes:
    """A file of Google or Confluent, which a schema may import without a reference. Raises KeyError."""
    import_module("confluent_kafka.schema_registry.protobuf")  # it adds them to the default pool
    return bytes(descriptor_pool.Default().FindFileByName(name).serialized_pb)
