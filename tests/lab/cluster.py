"""The lab as an operator and a client use it: playbooks, the command `kstore`, Prometheus, and load."""

import json
import os
import re
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from deploy.interpreters import OLDEST_NAME
from deploy.lab import namespaces
from deploy.lab.host import STATE, LabError, run, wait_until
from deploy.lab.lab import BOOTSTRAP, PLAYBOOKS, Lab
from tests.judge import home
from tests.judge.java import compiled_tool_server
from tests.lab.fast_tls import SCRIPT, SLOW_TLS_WARNING, check_openssl

KAFKA = "3.9.1"
JAVA = (
    f"java -Djudge.log.level=WARN -Dlog4j.configuration=file:log4j.properties -cp 'tool-server-{KAFKA}:kafka-{KAFKA}/*'"
)
PARTITIONS = 12
LOG = STATE / "playbook.log"


class Load:
    """tests/lab/load.py on the client machine."""

    def __init__(self, topic: str, process: subprocess.Popen[str]) -> None:
        self.topic = topic
        self._process = process
        self.result: dict[str, Any] = {}

    def _count(self) -> int:
        print(file=self._process.stdin, flush=True)
        return int(self._process.stdout.readline())

    def wait_for_progress(self, records: int = 50) -> None:
        wanted = self._count() + records
        wait_until(lambda: self._count() >= wanted, f"every partition delivers {records} more records")

    def finish(self) -> None:
        self.result = result = json.loads(self._process.communicate(timeout=400)[0])
        print(f"\nload: {result}")
        assert result["errors"] == {}
        assert result["all_acknowledged"]
        assert result["all_stored_once_in_order"]
        assert result["all_consumed"]


class Cluster(Lab):
    def __init__(self) -> None:
        if reason := home.why_kafka_cannot_run():
            raise LabError(f"Kafka's Java clients are needed: {reason}")
        super().__init__()

    def install_java(self, name: str) -> None:
        self[name].install("default-jre-headless")
        for path in (home.jar_directory(KAFKA), compiled_tool_server(KAFKA), home.JUDGE / "log4j.properties"):
            self[name].upload(path, ".")

    def prepare_client(self, bundle: Path) -> None:
        client = self["client"]
        self.install_java("client")
        client.upload(bundle, ".")
        client.run(f"sh {bundle.name}/python/install python && python/bin/python3 -m venv venv")
        client.run(f"venv/bin/pip install --no-index --find-links {bundle.name} 'kstore[cli]'")

    def play(self, arguments: str, *, fails: bool = False) -> str:
        """Returns the output with single spaces, because Ansible wraps lines."""
        arguments = f"-e kstore_wait_s=180 {arguments}"
        with LOG.open("w") as output:
            done = subprocess.run(self.playbook_command(arguments), stdin=subprocess.DEVNULL, stdout=output)
        assert (done.returncode != 0) == fails, LOG.read_text()[-6000:]
        return " ".join(LOG.read_text().split())

    def interrupt_play(self, arguments: str, is_due: Callable[[], object], *others: str) -> None:
        """The machine `ansible` and the others lose power in the middle of the playbook, and start again."""
        with LOG.open("w") as output:
            process = subprocess.Popen(self.playbook_command(arguments), stdin=subprocess.DEVNULL, stdout=output)
        wait_until(lambda: is_due() or process.poll() is not None, f"{arguments} is far enough", 900)
        assert process.poll() is None, LOG.read_text()[-6000:]
        for name in (*others, "ansible"):
            self[name].cut_power()
        process.kill()
        process.wait()
        self.start("ansible", *others)

    def written_file(self, name: str, path: str) -> Path:
        """The host's path of a file that the machine has written."""
        return self[name].directory / f"upper{path}"

    def set_in_inventory(self, variable: str, value: int | str) -> None:
        script = f"/{variable}:/d; /ansible_user/a\\    {variable}: {value}"
        self["ansible"].run(f"sed -i '{script}' {PLAYBOOKS}/inventory.yml")

    def uncomment_in_inventory(self, name: str) -> None:
        self["ansible"].run(f"sed -i 's/# {name}:/{name}:/' {PLAYBOOKS}/inventory.yml")

    def kstore(self, arguments: str) -> str:
        return self["client"].run(f"KSTORE_BOOTSTRAP_SERVER={BOOTSTRAP} venv/bin/kstore {arguments}")

    def status(self) -> dict[str, Any]:
        return json.loads(self.kstore("cluster status --json --timeout 60 || test $? -ge 3"))

    def partitions(self, topic: str) -> list[dict[str, Any]]:
        return json.loads(self.kstore(f"topics describe {topic} --json"))["partitions"]

    def wait_in_sync(self) -> None:
        self.kstore("cluster status --wait 180")

    def start_times(self, service: str, names: tuple[str, ...]) -> list[int]:
        return [int(self[name].run(f"systemctl show -P ExecMainStartTimestampMonotonic {service}")) for name in names]

    def get(self, url: str) -> str:
        return run(*namespaces.enter(), "wget", "--no-config", "--no-proxy", "--tries=1", "--timeout=30", "-O-", url)

    def running_version(self, name: str) -> str:
        metrics = self.get(f"http://{self[name].address}:9308/metrics")
        return re.search(r'kafka_server_app_info\{.*version="(.+?)"', metrics)[1]

    def running_python(self, name: str) -> str:
        """Returns the path of the interpreter that runs the broker, without symbolic links."""
        return self[name].run("sudo readlink /proc/$(systemctl show -P MainPID kstore)/exe").strip()

    def check_bundled_python(self, name: str) -> None:
        """Fails unless the broker runs on the Python of its release, and can use the fast path of TLS."""
        release = self[name].run("readlink /opt/kstore/current").strip()
        assert self.running_python(name) == f"{release}/python/bin/python{OLDEST_NAME}"
        check_openssl(self[name].run(f"sudo -u kstore {release}/bin/python -I - 2>&1 <<'END'\n{SCRIPT}END"))
        assert SLOW_TLS_WARNING not in self[name].run("sudo journalctl --unit kstore")
        # The service cannot write bytecode, so it would compile these modules at each startup.
        imports = self[name].run(f"sudo -u kstore {release}/bin/python -I -v -c 'import kstore.server.app' 2>&1")
        assert "could not create" not in imports

    def query(self, expression: str) -> list[dict[str, Any]]:
        url = f"http://{self['ansible'].address}:9090/api/v1/query?{urlencode({'query': expression})}"
        return json.loads(self.get(url))["data"]["result"]

    def wait_for_alert(self, name: str, instance: str = "", state: str = "firing") -> None:
        alert = f'ALERTS{{alertname="{name}",instance="{instance}",alertstate="{state}"}}'
        wait_until(lambda: self.query(alert), alert)

    @contextmanager
    def load(self, name: str) -> Iterator[Load]:
        """500 records of 1 KB per second to a new topic. Fails unless all are acknowledged, stored and consumed."""
        topic = f"{name}-{os.getpid()}"  # CONTINUE=1 finds the topic of the failed attempt
        self.kstore(f"topics create {topic} --partitions {PARTITIONS}")
        self["client"].upload(Path(__file__).with_name("load.py"), ".")
        command = self["client"].ssh(f"venv/bin/python load.py {BOOTSTRAP} {topic} {PARTITIONS} 500")
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
            load = Load(topic, process)
            load.wait_for_progress()
            yield load
            load.wait_for_progress()
            load.finish()
