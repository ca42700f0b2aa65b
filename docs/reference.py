"""Writes the reference of the public names from their signatures and docstrings: `make docs`.

Griffe reads the source, and the stubs of the native modules.
"""

import builtins
import re
from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import griffe

DOCS = Path(__file__).parent
FOLDER = DOCS / "reference"
PAGES = {"api.md": ("kstore", "../library/start.md"), "api-testing.md": ("kstore.testing", "../testing/pytest.md")}
TYPES = "Types in signatures"
# The sections of each page, by topic. A name with a dot is not exported, and is given by its path below `kstore`.
TOPICS = {
    "api.md": {
        "Logs": "Log SharedLog ReadonlyLog",
        "Records and batches": "Record Message Batch Pending RecordBatch",
        "Cursors, tables and scans": "Cursor Table Scan",
        "Queues": "Queue Job QueueCounts DelayedJob FailedJob",
        "Stores and brokers": "LogStore ReadonlyStore Broker",
        "Backups and checks": "backup BackupResult restore RestoreResult verify Finding",
        "Forwarding": "forward",
        "Clocks": "ManualClock clock.Clock",
        "asyncio": """AsyncLog AsyncReadonlyLog AsyncBatch AsyncCursor AsyncTable AsyncQueue AsyncJob AsyncLogStore
            AsyncReadonlyStore embedded.aio.threads.Opening""",
        "Options": "embedded.options.LogOptions embedded.queues.settings.QueueOptions",
        TYPES: """embedded.message.Data embedded.message.Headers common.times.Time common.times.Duration
            embedded.reading.isolation.Isolation embedded.options.Reader embedded.reading.views.scan.Offsets
            embedded.reading.sending.Sent operations.backups.backup.Path operations.backups.building.OnProgress""",
        "Errors": """KstoreError ClosedError ForkedError ReentrantCallError ConfigError DirectoryInUseError
            OffsetConflictError CursorError QueueError JobLostError BackupError ForwardError KafkaError
            CorruptRecordError InvalidConfigError KafkaStorageError MessageTooLargeError OffsetOutOfRangeError
            LogTruncatedError NoSuchRecordError TopicAlreadyExistsError UnknownTopicOrPartitionError""",
    },
    "api-testing.md": {
        "Brokers and clusters": "EphemeralBroker EphemeralCluster TopicRecord Snapshot",
        "Faults and timeouts": """testing.faults.controls.Faults testing.faults.fault.Selection Fault
            testing.expiry.Expiry""",
        "Authentication": "TokenIssuer",
        TYPES: "testing.settings.Config embedded.options.OptionValue embedded.reading.isolation.Isolation",
    },
}
NOTES = {
    TYPES: "Signatures use these names to describe arguments and results. You do not need to import them.",
    "Options": "[The table of topic keys](configuration.md#topic-keys) lists the valid values of a log's options, and"
    " [the guide](../library/logs.md#options) gives the library's defaults.",
}
# A program calls the constructors of these classes. It gets all other objects from a method.
CREATED = {"Broker", "EphemeralBroker", "EphemeralCluster", "ManualClock", "TokenIssuer"}
# Members that only kstore itself needs. They keep their names, but the pages leave them out.
HIDDEN = {
    "RecordBatch": {"buffer", "position", "check_records", "find_timestamp", "set_timestamps", "stamp"},
    "Fault": {"action", "selector", "matches_api", "matches_header"},
    "Snapshot": {"directories", "store", "znodes"},
    "Opening": {"close", "send", "throw"},
}
# These members come first in their class. The others follow in alphabetical order.
FIRST = ("__init__", "open", "append", "extend", "read", "follow")
# Attributes that hold a method of another class, and therefore have its signature.
BORROWED = {"kstore.embedded.aio.log.AsyncBatch.append": "embedded.batch_core.BatchCore.append"}
# A signature shows the values of other constants, but this name says more than its value.
NAMED_DEFAULTS = {"BROKER_DEFAULT"}
ON_NATIVE_BASE = re.compile(r"\s*`\w+Core` has [^.]*\.")


@cache
def package() -> griffe.Module:
    loader = griffe.GriffeLoader(search_paths=[DOCS.parent], allow_inspection=False)
    module = loader.load("kstore")
    assert isinstance(module, griffe.Module)
    return module


def text_of(item: griffe.Object) -> str:
    """Paragraphs that are indented, or begin like a statement, are examples."""
    paragraphs = ON_NATIVE_BASE.sub("", item.docstring.value if item.docstring else "").split("\n\n")
    is_code = re.compile(r" {4}|(async )?(with|for) .*:\n|\w+ = |\w+\.\w+\(").match
    return "\n\n".join(f"```python\n{each}\n```" if is_code(each) else each for each in paragraphs).strip()


def value_of(default: str | griffe.Expr) -> str:
    if isinstance(default, griffe.ExprName) and default.name not in NAMED_DEFAULTS:
        constant = resolved(package()[default.canonical_path.removeprefix("kstore.")])
        assert isinstance(constant, griffe.Attribute)
        return str(constant.value)
    return str(default)


def signature(name: str, function: griffe.Function) -> str:
    words, kinds = [], griffe.ParameterKind
    for each in function.parameters:
        if each.kind is kinds.keyword_only and not any(word.startswith("*") for word in words):
            words.append("*")
        stars = {kinds.var_positional: "*", kinds.var_keyword: "**"}.get(each.kind, "")
        default = "" if each.default is None or stars else f" = {value_of(each.default)}"
        if each.name not in ("self", "cls"):
            words.append(f"{stars}{each.name}{f': {each.annotation}' if each.annotation else ''}{default}")
    result = "" if function.name == "__init__" or function.returns is None else f" -> {function.returns}"
    return f"{'async ' * ('async' in function.labels)}{name}({', '.join(words)}){result}"


def head_of(name: str, item: griffe.Object) -> str:
    """The signature of a function, or the name and type of an attribute."""
    if isinstance(item, griffe.Function):
        # A stub has only the overloads of a method, and no signature that covers all of them.
        overloads = item.parent.overloads.get(item.name) if isinstance(item.parent, griffe.Class) else None
        return " or ".join(f"`{signature(name, each)}`" for each in overloads or [item])
    if isinstance(item, griffe.TypeAlias):
        return f"`{name} = {item.value}`"
    assert isinstance(item, griffe.Attribute)
    if item.path in BORROWED:
        return head_of(name, package()[BORROWED[item.path]])
    if item.parent and (call := re.fullmatch(r"in_thread\((\w+)\)", str(item.value))):
        return head_of(f"async {name}", item.parent[call[1]])
    if item.parent and item.parent.is_module:
        return f"`{name} = {item.value}`"
    return f"`{name}: {item.annotation}`" if item.annotation else f"`{name}`"


def entry(name: str, item: griffe.Object) -> str:
    lines = f"{head_of(name, item)}\n\n{text_of(item)}".strip().splitlines()
    return "- " + "\n".join(line and f"  {line}" for line in lines).lstrip()


def members(owner: griffe.Class) -> Iterator[tuple[str, griffe.Object]]:
    """The members that the page shows for a class, including the inherited ones."""
    found = {name: each[-1] for base in (*owner.mro(), owner) for name, each in base.overloads.items() if each}
    all_members = found | {name: resolved(each) for name, each in owner.all_members.items()}
    for name in sorted(all_members, key=lambda name: ((*FIRST, name).index(name), name.strip("_"))):
        member = all_members[name]
        if name == "__init__" and owner.name in CREATED:
            yield owner.name, member
        elif name in ("code", "retriable") and owner.name.endswith("Error") and owner.name != "KafkaError":
            continue  # `describe_error` gives their values.
        elif name in ("__getitem__", "__iter__") and member.docstring:
            yield name, member
        elif not name.startswith("_") and name not in HIDDEN.get(owner.name, ()):
            yield f"{owner.name}.{name}" if "classmethod" in member.labels else name, member


def resolved(item: griffe.Object | griffe.Alias) -> griffe.Object:
    return item.final_target if isinstance(item, griffe.Alias) else item


def link(name: str) -> str:
    return f"[{name}](#{name.lower().replace(',', '').replace(' ', '-')})"


def describe_error(error: griffe.Class) -> str:
    """Names the nearest exported base class, the built-in ones, and Kafka's error code."""
    exported = [link(base.name) for base in error.mro() if base.name in (package().exports or ())]
    built_in = [f"`{base}`" for base in error.bases if hasattr(builtins, str(base))]
    text = f"A subclass of {' and '.join(exported[:1] + built_in)}."
    if any(base.name == "KafkaError" for base in error.mro()):
        text += f" Its `code` is {error['code'].value}, and `retriable` is {error['retriable'].value}."
    return text


def section(item: griffe.Object, shown: dict[str, str]) -> str:
    """`shown` maps the path of each member that the page already describes to the section that does."""
    if not isinstance(item, griffe.Class):
        return f"### {item.name}\n\n{entry(item.name, item)}"
    entries, inherited = [], defaultdict(list)
    for name, member in members(item):
        if (first := shown.setdefault(member.path, item.name)) == item.name:
            entries.append(entry(name, member))
        else:
            inherited[first].append(f"`{name}`")
    parts = [f"### {item.name}", text_of(item), describe_error(item) if item.name.endswith("Error") else ""]
    parts += [f"These members are described under {link(at)}: {', '.join(names)}." for at, names in inherited.items()]
    return "\n\n".join(filter(None, parts + entries))


def topics(name: str) -> dict[str, list[griffe.Object]]:
    """The classes, functions and types on a page, by topic."""
    path = PAGES[name][0]
    module = package() if path == "kstore" else package()[path.removeprefix("kstore.")]
    return {
        title: [resolved((package() if "." in each else module)[each]) for each in names.split()]
        for title, names in TOPICS[name].items()
    }


def page(name: str) -> str:
    path, guide = PAGES[name]
    head = f"# Reference of `{path}`\n\n<!-- `make docs` writes this page. -->\n\n[The guide]({guide}) has examples."
    contents, parts = ["| topic | names |", "|---|---|"], []
    shown: dict[str, str] = {}
    for title, items in topics(name).items():
        contents.append(f"| {link(title)} | {', '.join(link(each.name) for each in items)} |")
        parts += [f"## {title}", NOTES.get(title, ""), *(section(each, shown) for each in items)]
    return "\n\n".join(filter(None, [head, "\n".join(contents), *parts])) + "\n"


if __name__ == "__main__":
    for name in PAGES:
        (FOLDER / name).write_text(page(name))
