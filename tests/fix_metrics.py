"""The metrics of a broker in this process, each with its samples."""

from prometheus_client import generate_latest
from prometheus_client.parser import text_string_to_metric_families

from kstore.common.steps import finish
from kstore.server.metrics import broker_metrics
from kstore.server.metrics.page import Series, write_page


def collect(context, listeners):
    """To be called on the event loop."""
    return families(broker_metrics.collect(context, listeners))


def families(metrics):
    """The samples of a Series are parsed from its text, as a scraper gets them."""
    return [parsed(each) if isinstance(each, Series) else each for each in filter(None, metrics)]


def parsed(series):
    [family] = text_string_to_metric_families(b"".join(finish(write_page([series], generate_latest))).decode())
    return family
