import pytest


@pytest.fixture
def remote(kstore, tiered):
    """Runs `kstore remote VERB` with the store and the broker of `tiered`, and checks the exit status."""

    def run(verb, *words, status=0):
        if verb == "adopt":
            place = [
                "--data-dir",
                tiered.directory,
                *(f"--override={key}={text}" for key, text in tiered.overrides.items()),
            ]
        else:
            place = [tiered.store.address]
        connection = (
            ["-b", f"127.0.0.1:{tiered.broker.port}"]
            if {"init", "close", "restore", "--compare"} & {verb, *words}
            else []
        )
        ran = kstore("remote", verb, *place, *words, *connection)
        assert ran.status == status, ran
        return ran

    return run
