"""A Series has the text that prometheus_client writes for the same samples."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.exposition import choose_encoder
from prometheus_client.utils import floatToGoString

from kstore.server.metrics.page import Series, labels_of, partition_labels, write_page
from kstore.steps import finish

VALUES = (0, -1, 999_999, 1_000_000, 1_234_567, 120 * 10**9, 2**53 - 1, 2**53 + 1, 2**63, 0.25, float("inf"), True)
NAMES = ("plain", "", 'a "quote"', "a\\b", "two\nlines", "# EOF\n", "ünï")
FORMATS = ("", "application/openmetrics-text;version=1.0.0", "text/plain;version=1.0.0;escaping=allow-utf-8")


class Families(list):
    def collect(self):
        return self


def page(metrics, accept="", names=None):
    return b"".join(finish(write_page(metrics, choose_encoder(accept)[0], names)))


@pytest.mark.parametrize("accept", FORMATS)
def test_page_equals_that_of_prometheus_client(accept):
    labels = ["user", "client_id"]
    theirs = Families([GaugeMetricFamily("g", "A", labels=labels), CounterMetricFamily("c", "B", labels=labels)])
    ours = [Series("g", "A"), Series("c", "B", "counter")]
    for their_family, our_family in zip(theirs, ours, strict=True):
        for name in NAMES:
            for value in VALUES:
                their_family.add_metric([name, "x"], value)
                our_family.add(labels_of(user=name, client_id="x"), value)
    plain = GaugeMetricFamily("last", "C", value=1)
    assert page([*ours, plain], accept) == choose_encoder(accept)[0](Families([*theirs, plain]))


@given(
    st.integers(-10, 2**54)
    | st.builds(lambda digits, zeros: digits * 10**zeros, st.integers(0, 999), st.integers(0, 17))
)
def test_integers_are_written_as_by_prometheus_client(value):
    series = Series("g", "A")
    series.add("{}", value)
    assert b"".join(series.lines.parts()) == f"g{{}} {floatToGoString(value)}\n".encode()


def test_labels_of_a_partition_are_in_order():
    assert partition_labels("a.b-c", 7) == labels_of(topic="a.b-c", partition=7)


def test_names_choose_families():
    metrics = [Series("c", "B", "counter"), GaugeMetricFamily("g", "A", value=1), GaugeMetricFamily("h", "A", value=1)]
    assert page(metrics, names=["c_total", "h"]) == page([metrics[0], metrics[2]])


def test_series_omits_the_samples_beyond_its_size(monkeypatch):
    monkeypatch.setattr("kstore.server.metrics.page.MAX_SERIES_BYTES", 100_000)
    series = Series("g", "Test")
    for number in range(10_000, 20_000):
        series.add(labels_of(n=number), 1)
    lines = b"".join(series.lines.parts()).splitlines()
    assert lines == [b'g{n="%d"} 1.0' % number for number in range(10_000, 15_883)]
    assert (series.lines.count, series.lines.omitted) == (10_000, 10_000 - len(lines))


def test_series_holds_the_offsets_of_10000_groups_with_50_partitions():
    series = Series("kafka_consumergroup_current_offset", "Test")
    labels = labels_of(consumergroup="invoice-service-10000", partition=49, topic="customer-orders")
    for _ in range(10_000 * 50):
        series.add(labels, 123_456_789)
    assert series.lines.omitted == 0
