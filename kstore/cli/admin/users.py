"""Describes and changes SCRAM credentials (KIP-554). All functions raise CommandError."""

from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.refusals import raise_if_refused
from kstore.protocol.messages.alter_user_scram_credentials import AlterUserScramCredentialsRequest
from kstore.protocol.messages.describe_user_scram_credentials import (
    DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
)


def describe(
    client: ClusterClient, names: list[str]
) -> list[DescribeUserScramCredentialsResponse.DescribeUserScramCredentialsResult]:
    users = [DescribeUserScramCredentialsRequest.UserName(name=name) for name in names]
    response = client.send(DescribeUserScramCredentialsRequest(users=users), 0)
    raise_if_refused(response, *response.results)
    return list(response.results)


def alter(client: ClusterClient, request: AlterUserScramCredentialsRequest) -> None:
    response = client.send_to_controller(request, 0, codes=lambda found: [each.error_code for each in found.results])
    raise_if_refused(*response.results)
