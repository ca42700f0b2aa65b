"""A container of the image, under podman."""

import subprocess
import uuid
from collections.abc import Callable, Mapping

from deploy.image.podman import IMAGE, LIMITS, PODMAN
from tests.judge.java import wait_until


def podman(*arguments: str, stdin: str = "", check: bool = True) -> subprocess.CompletedProcess[str]:
    done = subprocess.run([*PODMAN, *arguments], input=stdin, capture_output=True, text=True, timeout=120)
    assert not (check and done.returncode), f"{arguments}: {done.stdout}{done.stderr}"
    return done


class Container:
    def __init__(self) -> None:
        self.name = f"kstore-test-{uuid.uuid4().hex[:8]}"

    def run(
        self,
        *options: str,
        environment: Mapping[str, str] | None = None,
        command: tuple[str, ...] = (),
        network: str = "host",
    ) -> None:
        variables = [f"--env={name}={value}" for name, value in (environment or {}).items()]
        fixed = ["--detach", "--pull=never", "--log-driver=k8s-file", f"--name={self.name}", f"--network={network}"]
        podman("run", *fixed, *LIMITS, *variables, *options, IMAGE, *command)

    def log(self) -> str:
        done = podman("logs", self.name)
        return done.stdout + done.stderr

    def is_healthy(self) -> bool:
        assert podman("inspect", "--format={{.State.Running}}", self.name).stdout == "true\n", self.log()
        return podman("healthcheck", "run", self.name, check=False).returncode == 0

    def wait_until_healthy(self) -> None:
        wait_until(self.is_healthy, timeout=90, what="the health check passes")

    def shell(self, line: str, stdin: str = "") -> str:
        return podman("exec", "--interactive", self.name, "sh", "-ec", line, stdin=stdin).stdout

    def wait(self) -> int:
        return int(podman("wait", self.name).stdout)

    def stop(self, signal: str = "TERM") -> int:
        podman("kill", f"--signal={signal}", self.name)
        return self.wait()

    def remove(self) -> None:
        podman("rm", "--force", "--time=0", "--volumes", "--ignore", self.name)


# The type of the fixtures `run` and `start`.
Run = Callable[..., Container]
