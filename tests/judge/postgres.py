"""A PostgreSQL server with logical decoding, as the source of Debezium."""

import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from tests.judge import home
from tests.judge.java import JudgeError, free_port, wait_until
from tests.judge.process import ServerProcess

# The name of the user, and of the database.
NAME = "postgres"
UNPRIVILEGED_ID = 65534


class Postgres(ServerProcess):
    """Each start has a new, empty database."""

    def __init__(self, log_file: Path) -> None:
        super().__init__("PostgreSQL", log_file)
        if (programs := home.postgres_directory()) is None:
            raise JudgeError(home.why_postgres_cannot_run())
        self._programs = programs
        self.port = free_port()
        self._login = ["--host=127.0.0.1", f"--port={self.port}", f"--username={NAME}", "--quiet"]

    def start(self, timeout: float = 90) -> None:
        # PostgreSQL refuses to run as root, and another user cannot enter the directories of pytest.
        self._data = tempfile.mkdtemp(prefix="kstore-postgres-")
        try:
            self._create_and_spawn()
            wait_until(self._is_ready, timeout=timeout, what=f"the start, see {self.log_file}")
        except BaseException:
            self.kill()
            raise

    def _create_and_spawn(self) -> None:
        prefix = ["env", "-C", self._data, f"PGDATA={self._data}"]
        if os.geteuid() == 0:
            os.chown(self._data, UNPRIVILEGED_ID, UNPRIVILEGED_ID)
            prefix += ["setpriv", f"--reuid={UNPRIVILEGED_ID}", f"--regid={UNPRIVILEGED_ID}", "--clear-groups"]
        options = [f"--username={NAME}", "--auth=trust", "--encoding=UTF8", "--no-locale", "--no-sync"]
        subprocess.run([*prefix, f"{self._programs}/initdb", *options], stdout=subprocess.DEVNULL, check=True)
        settings = ["--listen_addresses=127.0.0.1", "--unix_socket_directories=", "--wal_level=logical", "--fsync=off"]
        self.spawn([*prefix, f"{self._programs}/postgres", f"--port={self.port}", *settings])

    def _is_ready(self) -> bool:
        if not self.is_running:
            raise JudgeError(f"{self.name} ended while starting\n{self.log_tail()}")
        return subprocess.call([f"{self._programs}/pg_isready", *self._login]) == 0

    def execute(self, statement: str) -> None:
        subprocess.run([f"{self._programs}/psql", *self._login, "--no-psqlrc", "--command", statement], check=True)

    def kill(self) -> None:
        """Also removes the data. SIGKILL would leave the server's shared memory behind."""
        self.end(signal.SIGQUIT, 60)
        shutil.rmtree(self._data)
