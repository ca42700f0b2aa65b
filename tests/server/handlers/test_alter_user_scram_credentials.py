"""AlterUserScramCredentials with many users."""

from kstore.errors import NONE, UnacceptableCredentialError, UnsupportedSaslMechanismError
from kstore.protocol.messages.alter_user_scram_credentials import AlterUserScramCredentialsRequest
from kstore.server.handlers.alter_user_scram_credentials import USERS_AT_ONCE


def upsertion(name, mechanism=2, iterations=4096):
    return AlterUserScramCredentialsRequest.ScramCredentialUpsertion(
        name=name, mechanism=mechanism, iterations=iterations, salt=b"salt", salted_password=bytes(64)
    )


def test_refused_users_do_not_affect_the_others_of_their_request(broker, client):
    names = [f"user-{number}" for number in range(USERS_AT_ONCE + 1)]
    upsertions = [upsertion("weak", iterations=1), upsertion("odd", mechanism=9), *map(upsertion, names)]
    results = client.ask(AlterUserScramCredentialsRequest(upsertions=upsertions), 0).results
    assert [(each.user, each.error_code) for each in results] == [
        ("weak", UnacceptableCredentialError.code),
        ("odd", UnsupportedSaslMechanismError.code),
        *((name, NONE) for name in names),
    ]
    assert broker.call(lambda app: set(app.context.users.all())) == set(names)
