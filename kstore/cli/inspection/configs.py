"""The configuration of topics and brokers."""

from collections.abc import Iterable, Sequence

from kstore.cli.clients.pool import Pool
from kstore.cli.clients.refusals import raise_if_topic_refused
from kstore.cli.clients.survey import Survey
from kstore.cluster.image import BROKER_RESOURCE, TOPIC_RESOURCE
from kstore.errors import InvalidRequestError
from kstore.model import JsonObject
from kstore.protocol.messages.describe_configs import DescribeConfigsRequest as Request
from kstore.protocol.messages.describe_configs import DescribeConfigsResponse

VERSIONS = range(1, 4)
# The places that a value may come from (DescribeConfigsResponse.java).
SOURCES = {1: "topic", 2: "broker", 3: "cluster", 4: "file"}
DEFAULT = "default"

type Values = dict[str, str]


def read_topic_configs(
    survey: Survey, topics: Sequence[str], keys: list[str] | None = None
) -> dict[str, list[JsonObject]]:
    """Leaves out topics with an error, such as a missing right."""
    return _rows(survey.ask_one(describe_request(TOPIC_RESOURCE, topics, keys), VERSIONS) if topics else None)


def read_topic_entries(pool: Pool, topic: str) -> Sequence[DescribeConfigsResponse.DescribeConfigsResourceResult]:
    """All keys of one topic. Raises CommandError."""
    (result,) = pool.ask_any(describe_request(TOPIC_RESOURCE, [topic], None), VERSIONS).results
    raise_if_topic_refused(topic, result)
    return result.configs


def read_own_values(pool: Pool, topic: str) -> dict[str, str | None]:
    """The configuration of the topic itself, without inherited values. Raises CommandError."""
    entries = sorted(read_topic_entries(pool, topic), key=lambda each: each.name)
    return {each.name: each.value for each in entries if SOURCES.get(each.config_source) == "topic"}


def read_values(pool: Pool, topics: Sequence[str], keys: list[str]) -> dict[str, Values]:
    """From any broker. Leaves out the topics that have an error. Raises CommandError."""
    return _values(pool.ask_any(describe_request(TOPIC_RESOURCE, topics, keys), VERSIONS))


def read_broker_config(survey: Survey, broker: int) -> list[JsonObject] | None:
    """None if the broker is silent or refuses."""
    request = describe_request(BROKER_RESOURCE, [str(broker)], None)
    return _rows(survey.ask_each({broker: request}, VERSIONS).get(broker)).get(str(broker))


def read_topic_values(
    survey: Survey, brokers: Iterable[int], topics: Sequence[str], keys: list[str]
) -> dict[int, dict[str, Values]]:
    """The values that each broker applies to each topic, which include that broker's own defaults."""
    responses = survey.ask_each(dict.fromkeys(brokers, describe_request(TOPIC_RESOURCE, topics, keys)), VERSIONS)
    return {broker: _values(response) for broker, response in responses.items()}


def read_broker_values(survey: Survey, keys: list[str]) -> dict[int, Values]:
    """Leaves out the brokers that are silent or refuse."""
    responses = _ask_brokers(survey, keys)
    return {broker: values for broker, response in responses.items() for values in _values(response).values()}


def misdirected_brokers(survey: Survey) -> set[int]:
    """The brokers whose address leads to another broker, which describes only its own configuration."""
    responses = _ask_brokers(survey, ["broker.id"])
    return {
        id for id, each in responses.items() for part in each.results if part.error_code == InvalidRequestError.code
    }


def _ask_brokers(survey: Survey, keys: list[str]) -> dict[int, DescribeConfigsResponse]:
    return survey.ask_each({id: describe_request(BROKER_RESOURCE, [str(id)], keys) for id in survey.brokers}, VERSIONS)


def _values(response: DescribeConfigsResponse) -> dict[str, Values]:
    return {
        name: {row["key"]: row["value"] for row in rows if row["value"] is not None}
        for name, rows in _rows(response).items()
    }


def describe_request(kind: int, names: Sequence[str], keys: list[str] | None) -> Request:
    resource = Request.DescribeConfigsResource
    return Request(
        resources=[resource(resource_type=kind, resource_name=each, configuration_keys=keys) for each in names]
    )


def _rows(response: DescribeConfigsResponse | None) -> dict[str, list[JsonObject]]:
    """The most specific source comes first."""
    return {
        result.resource_name: [
            {
                "key": each.name,
                "value": each.value,
                "source": SOURCES.get(each.config_source, DEFAULT),
                "is_secret": each.is_sensitive,
            }
            for each in sorted(result.configs, key=lambda each: (each.config_source, each.name))
        ]
        for result in (response.results if response else ())
        if not result.error_code
    }
