import pytest

from kstore.cli.container.health import server_arguments


@pytest.mark.parametrize(
    "before", ["/bin/python", "python3 -u", "qemu-x86_64 -0 python /bin/python", "/run/rosetta/rosetta python python"]
)
def test_broker_is_found_behind_an_emulator(before: str) -> None:
    assert server_arguments(f"{before} /bin/kstore-server --from-environment".split()) == ["--from-environment"]


@pytest.mark.parametrize("command", ["", "grep kstore-server", "init -- kstore-server a", "python -m other"])
def test_other_process_is_not_taken_for_the_broker(command: str) -> None:
    assert server_arguments(command.split()) is None
