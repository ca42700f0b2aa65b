"""The APIs of logins, access control lists, delegation tokens and quotas return an error if their feature is off."""

import pytest

from kstore.errors import UnsupportedSaslMechanismError
from kstore.protocol.messages import schema

ILLEGAL_SASL_STATE, SECURITY_DISABLED, NO_TOKENS = 34, 54, 64
NONE, UNSUPPORTED, INVALID_REQUEST, NOT_FOUND, DUPLICATE = 0, 35, 42, 91, 92
EXACT, DEFAULT, SPECIFIED = 0, 1, 2


@pytest.mark.parametrize(
    ("api_key", "code"),
    [
        (17, ILLEGAL_SASL_STATE),
        (29, SECURITY_DISABLED),
        (36, ILLEGAL_SASL_STATE),
        (38, NO_TOKENS),
        (39, NO_TOKENS),
        (40, NO_TOKENS),
        (41, NO_TOKENS),
        (48, NONE),
        (50, NONE),
    ],
)
def test_every_version_is_answered(client, api_key, code):
    request = schema(api_key)[0]
    for version in range(request.min_version, request.max_version + 1):
        assert client.ask(request(), version).error_code == code


@pytest.mark.parametrize("version", range(4))
def test_each_list_of_a_request_is_refused(client, version):
    create, delete = schema(30)[0], schema(31)[0]
    answer = client.ask(create(creations=[create.AclCreation(resource_name="t")] * 3), version)
    assert [each.error_code for each in answer.results] == [SECURITY_DISABLED] * 3
    answer = client.ask(delete(filters=[delete.DeleteAclsFilter()] * 2), version)
    assert [each.error_code for each in answer.filter_results] == [SECURITY_DISABLED] * 2


def test_credentials_without_a_mechanism_are_refused(client):
    credentials = schema(51)[0]
    changes = credentials(
        deletions=[credentials.ScramCredentialDeletion(name="ada")],
        upsertions=[credentials.ScramCredentialUpsertion(name=name) for name in ("ada", "bob")],
    )
    results = client.ask(changes, 0).results
    assert [(each.user, each.error_code) for each in results] == [
        (name, UnsupportedSaslMechanismError.code) for name in ("ada", "bob")
    ]


def test_users_have_no_credentials(client):
    request = schema(50)[0]
    names = [request.UserName(name=name) for name in ("ada", "bob", "bob")]
    answer = client.ask(request(users=names), 0)
    assert [(each.user, each.error_code) for each in answer.results] == [("ada", NOT_FOUND), ("bob", DUPLICATE)]


@pytest.mark.parametrize(
    ("components", "code"),
    [
        ([("user", SPECIFIED, None)], NONE),
        ([("user", EXACT, "ada"), ("client-id", DEFAULT, None)], NONE),
        ([("planet", EXACT, "mars")], UNSUPPORTED),
        ([("user", 7, None)], INVALID_REQUEST),
        ([("user", EXACT, None)], INVALID_REQUEST),
        ([("user", DEFAULT, "ada")], INVALID_REQUEST),
        ([("user", SPECIFIED, None)] * 2, INVALID_REQUEST),
        ([("ip", SPECIFIED, None), ("user", SPECIFIED, None)], INVALID_REQUEST),
    ],
)
def test_no_quota_matches_a_filter(client, components, code):
    request = schema(48)[0]
    wanted = [
        request.ComponentData(entity_type=name, match_type=match_type, match=match)
        for name, match_type, match in components
    ]
    answer = client.ask(request(components=wanted), 1)
    assert (answer.error_code, answer.entries) == (code, [] if code == NONE else None)
