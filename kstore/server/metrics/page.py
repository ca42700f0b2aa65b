"""The text of /metrics, made in steps on the event loop.

prometheus_client writes the headers, and the families with few samples. It needs three objects and 10 us for a sample,
so the samples of topics, partitions, groups and clients are lines of text from the start. Those lines are the same in
Prometheus's format and in OpenMetrics.
"""

from collections.abc import Callable, Container, Iterable, Iterator
from typing import Literal, NamedTuple

from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from kstore.common.steps import Steps

# Families as they become complete. A long walk yields None, so that the event loop can pause.
type Metrics = Iterator[Metric | None]
Encoder = Callable[[Collector], bytes]

END_OF_OPEN_METRICS = b"# EOF\n"
# A family omits its samples after the part that reaches this size. That is enough for the offsets of 10,000 groups with
# 50 partitions each.
MAX_SERIES_BYTES = 64 * 1024 * 1024
# A family keeps its text in parts of about this size, so that the text is never copied as a whole.
PART_BYTES = 64 * 1024


class Series(Metric):
    """A family with many samples. `count` includes the `omitted` ones, which came after MAX_SERIES_BYTES of text."""

    def __init__(self, name: str, text: str, kind: Literal["gauge", "counter"] = "gauge") -> None:
        super().__init__(name, text, kind)
        self.sample_name = f"{name}_total" if kind == "counter" else name
        self.count = self.omitted = 0
        self._full_parts: list[bytes] = []
        self._lines: list[str] = []
        self._characters = 0  # in `_lines`
        self._bytes_left = MAX_SERIES_BYTES

    def add(self, labels: str, value: float) -> None:
        self.count += 1
        if self._bytes_left <= 0:
            self.omitted += 1
            return
        # Both give the same number, but the text of a float takes much longer.
        if type(value) is int:
            line = f"{self.sample_name}{labels} {value}.0\n"
        else:
            line = f"{self.sample_name}{labels} {float(value)}\n"
        self._lines.append(line)
        self._characters += len(line)
        if self._characters >= PART_BYTES:
            self._full_parts.append(part := "".join(self._lines).encode())
            self._bytes_left -= len(part)
            self._lines, self._characters = [], 0

    def parts(self) -> list[bytes]:
        return [*self._full_parts, "".join(self._lines).encode()]


def size_of_series(metrics: Iterable[Metric]) -> int:
    return sum(len(part) for metric in metrics if isinstance(metric, Series) for part in metric.parts())


def escaped(value: str) -> str:
    return value.replace("\\", "\\\\").replace("\n", "\\n").replace('"', '\\"')


def labels_of(**values: object) -> str:
    return "{" + ",".join(f'{name}="{escaped(str(value))}"' for name, value in sorted(values.items())) + "}"


def partition_labels(topic: str, partition: int) -> str:
    """`labels_of` for a partition of this broker, whose topic has no character to escape."""
    return f'{{partition="{partition}",topic="{topic}"}}'


class _One(NamedTuple):
    """A collector of one family."""

    metric: Metric

    def collect(self) -> Iterable[Metric]:
        return [self.metric]


def write_page(metrics: Iterable[Metric], encode: Encoder, names: Container[str] | None = None) -> Steps[list[bytes]]:
    """The parts of the page. With `names` it has only the families that have a sample of such a name."""
    parts, end = [], b""
    for metric in metrics:
        text = encode(_One(metric))
        end = END_OF_OPEN_METRICS if text.endswith(END_OF_OPEN_METRICS) else b""
        sample_names = [metric.sample_name] if isinstance(metric, Series) else (each.name for each in metric.samples)
        if names is not None and not any(name in names for name in sample_names):
            continue
        parts.append(text.removesuffix(end))
        if isinstance(metric, Series):
            parts += metric.parts()
        yield
    return [*parts, end]
