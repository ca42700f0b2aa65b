"""The changes of an import that no other command makes in this form. Each may be repeated, and raises CommandError."""

from collections.abc import Mapping, Sequence

from kstore.cli.admin import quotas
from kstore.cli.admin.alter_configs import alter_groups, alter_topics
from kstore.cli.admin.changes import NewTopic, create_topics
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.refusals import raise_if_refused, refusal
from kstore.cli.clients.survey import Survey
from kstore.cli.exports.model import SavedGroup, SavedQuota, Settings
from kstore.cli.exports.reading import read_settings
from kstore.cli.exports.session import Session, chunks
from kstore.cli.terminal.errors import CommandError
from kstore.cluster.image import TOPIC_RESOURCE
from kstore.cluster.quotas.entity import Entity
from kstore.errors import TopicAlreadyExistsError
from kstore.protocol.messages.create_partitions import CreatePartitionsRequest
from kstore.protocol.messages.init_producer_id import InitProducerIdRequest


def create_missing(survey: Survey, topics: Sequence[NewTopic]) -> None:
    for result in create_topics(survey.pool, [each for each in topics if each.name not in survey.topics]):
        if result.error_code not in (0, TopicAlreadyExistsError.code):
            raise refusal(result.error_code, result.error_message, f"cannot create {result.name}")


def grow(survey: Survey, topic: str, partitions: int) -> None:
    if len(survey.chosen(topic, [])) >= partitions:
        return
    wanted = CreatePartitionsRequest.CreatePartitionsTopic(name=topic, count=partitions, assignments=None)
    request = CreatePartitionsRequest(topics=[wanted], timeout_ms=survey.pool.timeout_ms)
    response = survey.pool.ask_controller(request, range(2), codes=lambda found: [found.results[0].error_code])
    raise_if_refused(*response.results)


def replace_settings(session: Session, wanted: Mapping[str, Settings]) -> None:
    """Gives topics exactly these settings."""

    def replace(survey: Survey, names: list[str]) -> None:
        found = [each for each in read_settings(survey, TOPIC_RESOURCE, names) if each.own != wanted[each.name]]
        alter_topics(session.client, {each.name: {**dict.fromkeys(each.own), **wanted[each.name]} for each in found})
        for each in read_settings(survey, TOPIC_RESOURCE, [each.name for each in found]):
            if each.own.keys() != wanted[each.name].keys():  # A broker may spell the values differently.
                raise CommandError(f"the new settings of {each.name} have not taken effect")

    for chunk in chunks(wanted):
        session.retry(replace, chunk)


def new_producer_id(survey: Survey) -> int:
    response = survey.pool.ask_any(InitProducerIdRequest(transactional_id=None), range(2))
    if response.error_code:
        raise refusal(response.error_code, None, "cannot get a producer id")
    return response.producer_id


def configure_groups(client: ClusterClient, groups: Mapping[str, SavedGroup], *, validate_only: bool = False) -> None:
    for chunk in chunks((name, each.settings) for name, each in groups.items() if each.settings):
        alter_groups(client, dict(chunk), validate_only=validate_only)


def set_quotas(client: ClusterClient, saved: Sequence[SavedQuota], *, validate_only: bool = False) -> None:
    for chunk in chunks((Entity.of(each.entity), each.limits) for each in saved):
        quotas.alter(client, dict(chunk), validate_only=validate_only)
