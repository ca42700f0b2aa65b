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
from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto, FileDescriptorSet

IMPORT = re.compile(r"""\bimport\s+(?:public\s+|weak\s+)?["']([^"']+)""")
TIMEOUT_S = 60
BUILT_IN = re.compile(r"google/(protobuf|type|api|rpc)/\w+\.proto")
# Java's serializer spells out the entry type of a map, with an option that protoc refuses in a source. A reserved
# number marks such a type during the compilation.
MAP_ENTRY, MAP_MARK = re.compile(r"\boption\s+map_entry\s*=\s*true\s*;"), 536_870_901


def compile_sources(sources: Mapping[str, str], root: str) -> dict[str, bytes]:
    """The FileDescriptorProto of `root` and of all its imports, by name. Raises ValueError, OSError."""
    imported = {name for text in sources.values() for name in IMPORT.findall(text)} - sources.keys()
    with TemporaryDirectory() as directory:
        for name, text in sources.items():
            if Path(name).is_absolute() or ".." in Path(name).parts:
                raise ValueError(f"the reference {name!r} is not a relative path")
            path = Path(directory, "sources", name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(MAP_ENTRY.sub(f"reserved {MAP_MARK};", text), "utf-8")
        Path(directory, "in").write_bytes(
            FileDescriptorSet(file=_built_in_files(imported).values()).SerializeToString()
        )
        options = ("--proto_path=sources", "--descriptor_set_in=in", "--descriptor_set_out=out", "--include_imports")
        command = [sys.executable, "-m", "grpc_tools.protoc", *options, root]
        ran = subprocess.run(command, cwd=directory, capture_output=True, timeout=TIMEOUT_S, check=False)
        if ran.returncode:
            raise ValueError(ran.stderr.decode("utf-8", "replace").strip())
        files = FileDescriptorSet.FromString(Path(directory, "out").read_bytes()).file
    for each in files:
        _restore_maps(each.message_type)
    return {each.name: each.SerializeToString() for each in files}


def _restore_maps(types: Iterable[DescriptorProto]) -> None:
    for each in types:
        _restore_maps(each.nested_type)
        if [reserved.start for reserved in each.reserved_range] == [MAP_MARK]:
            each.options.map_entry = True
            each.ClearField("oneof_decl")  # of `optional` fields
            for field in each.field:
                field.ClearField("oneof_index")
                field.ClearField("proto3_optional")


def _built_in_files(names: Iterable[str]) -> dict[str, FileDescriptorProto]:
    files: dict[str, FileDescriptorProto] = {}
    for name in names:
        with suppress(KeyError):  # protoc reports the missing file with its line
            files[name] = FileDescriptorProto.FromString(built_in(name))
            files |= _built_in_files(files[name].dependency)
    return files


def built_in(name: str) -> bytes:
    """A file of Google or Confluent, which a schema may import without a reference. Raises KeyError."""
    import_module("confluent_kafka.schema_registry.protobuf")  # it adds most of them to the default pool
    if BUILT_IN.fullmatch(name):
        with suppress(ImportError):
            import_module(name.replace(".proto", "_pb2").replace("/", "."))
    return bytes(descriptor_pool.Default().FindFileByName(name).serialized_pb)
