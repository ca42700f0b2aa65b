"""A Series has the samples that prometheus_client would write."""

import pytest
from prometheus_client import parser as text_parser
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.exposition import choose_encoder
from prometheus_client.openmetrics import parser as openmetrics_parser

from kstore.common.steps import finish
from kstore.server.metrics.page import PART_BYTES, Series, labels_of, partition_labels, size_of_series, write_page

VALUES = (0, -1, 999_999, 1_000_000, 1_234_567, 120 * 10**9, 2**53 - 1, 2**53 + 1, 2**63, 0.25, float("inf"), True)
NAMES = ("plain", "", 'a "quote"', "a\\b", "two\nlines", "# EOF\n", "ünï")
FORMATS = ("", "application/openmetrics-text;version=1.0.0", "text/plain;version=1.0.0;escaping=allow-utf-8")


class Families(list):
    def collect(self):
        return self


def page(metrics, accept="", names=None):
    return b"".join(finish(write_page(metrics, choose_encoder(accept)[0], names)))


def parsed(text, accept):
    parser = openmetrics_parser if "openmetrics" in accept else text_parser
    return list(parser.text_string_to_metric_families(text.decode()))


@pytest.mark.parametrize("accept", FORMATS)
def test_page_has_the_samples_of_prometheus_client(accept):
    labels = ["user", "client_id"]
    theirs = Families([GaugeMetricFamily("g", "A", labels=labels), CounterMetricFamily("c", "B", labels=labels)])
    ours = [Series("g", "A"), Series("c", "B", "counter")]
    for their_family, our_family in zip(theirs, ours, strict=True):
        for name in NAMES:
            for number, value in enumerate(VALUES):
                if value >= 0 or their_family.type == "gauge":
                    their_family.add_metric([name, str(number)], value)
                    our_family.add(labels_of(user=name, client_id=number), value)
    plain = GaugeMetricFamily("last", "C", value=1)
    expected = choose_encoder(accept)[0](Families([*theirs, plain]))
    assert parsed(page([*ours, plain], accept), accept) == parsed(expected, accept)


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
    lines = b"".join(series.parts()).splitlines()
    assert lines == [b'g{n="%d"} 1.0' % number for number in range(10_000, 10_000 + len(lines))]
    assert 100_000 <= size_of_series([series]) < 100_000 + PART_BYTES
    assert (series.count, series.omitted) == (10_000, 10_000 - len(lines))


def test_series_holds_the_offsets_of_10000_groups_with_50_partitions():
    series = Series("kafka_consumergroup_current_offset", "Test")
    labels = labels_of(consumergroup="invoice-service-10000", partition=49, topic="customer-orders")
    for _ in range(10_000 * 50):
        series.add(labels, 123_456_789)
    assert series.omitted == 0
