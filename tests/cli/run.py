"""Runs `kstore` in this process, as its entry point does."""

import json
import os
from functools import cache
from typing import Any, NamedTuple
from unittest.mock import patch

import pytest
from confluent_kafka import Consumer, TopicPartition

from kstore.cli.clients.options import BOOTSTRAP_VARIABLE, CONFIG_VARIABLE
from kstore.cli.main import build_parser, main
from kstore.cli.terminal.arguments import Parser


class Ran(NamedTuple):
    status: int
    out: str
    err: str

    @property
    def rows(self) -> list[dict[str, Any]]:
        """The rows that `--json` printed."""
        return [json.loads(line) for line in self.out.splitlines()]

    def rows_of(self, kind: str) -> list[dict[str, Any]]:
        return [row for row in self.rows if row["type"] == kind]


@cache
def cached_parser(_bootstrap: str | None, _config: str | None) -> Parser:
    """Building it takes longer than many commands. Its defaults come from these variables."""
    return build_parser()


class Kstore:
    def __init__(self, capfd: pytest.CaptureFixture[str]) -> None:
        self._capfd = capfd

    def __call__(self, *arguments: object) -> Ran:
        self._capfd.readouterr()
        parser = cached_parser(os.environ.get(BOOTSTRAP_VARIABLE), os.environ.get(CONFIG_VARIABLE))
        with patch("kstore.cli.main.build_parser", lambda: parser):
            status = main([str(argument) for argument in arguments])
        out, err = self._capfd.readouterr()
        return Ran(status, out, err)


def commit(bootstrap: str, group: str, topic: str, offsets: dict[int, int]) -> None:
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": group})
    consumer.commit(
        offsets=[TopicPartition(topic, partition, offset) for partition, offset in offsets.items()], asynchronous=False
    )
    consumer.close()
