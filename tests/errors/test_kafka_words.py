import pickle

import pytest

import kstore
from kstore.cli.main import main
from kstore.errors import InvalidRequestError, InvalidTopicError, NonEmptyGroupError
from kstore.errors.kafka_words import client_message, own_words, worded


@pytest.mark.parametrize(
    ("error", "message"),
    [
        (worded(InvalidTopicError("ours (really)"), "Theirs."), "Theirs. (kstore: ours (really))"),
        (NonEmptyGroupError("ours"), "The group is not empty. (kstore: ours)"),
        (InvalidRequestError("only (ours)"), "only (ours)"),
    ],
)
def test_explanation_follows_kafkas_words_and_can_be_taken_out(error, message):
    assert client_message(error) == client_message(pickle.loads(pickle.dumps(error))) == message
    assert own_words(message) == str(error)


def test_library_and_commands_keep_their_own_words(capsys):
    with kstore.Broker() as broker:
        broker.create("orders", partitions=2)
        with pytest.raises(kstore.TopicAlreadyExistsError, match=r"^topic 'orders' already exists$"):
            broker.create("orders")
        for command, words in [
            ("create orders", "topic 'orders' already exists"),
            ("create a/b", "topic name 'a/b' has characters"),
            ("alter orders -c segment.ms=0", "segment.ms: '0' is not a long"),
            ("alter orders --partitions 2", "already has 2 partition"),
        ]:
            assert main(["topics", *command.split(), "-b", broker.bootstrap_servers]) != 0
            error = capsys.readouterr().err
            assert words in error
            assert "(kstore: " not in error
