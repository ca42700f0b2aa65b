"""Moves the leaders away from a broker, or back to it. Only the order of replicas changes, so no data is copied.

A file names the partitions until they are back, so that the next run completes an interrupted one.
"""

import argparse
import json
import subprocess
from pathlib import Path
from typing import Any


def reorder(replicas: list[int], broker: int, direction: str) -> list[int]:
    return sorted(replicas, key=lambda replica: replica == broker, reverse=direction == "back")


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("command")
    parser.add_argument("bootstrap")
    parser.add_argument("seconds")
    parser.add_argument("direction", choices=("away", "back"))
    parser.add_argument("broker", type=int)
    parser.add_argument("file", type=Path)
    options = parser.parse_args()

    def topics(action: str, *words: str, text: str = "", check: bool = True) -> list[dict[str, Any]]:
        command = [options.command, "topics", action, "-b", options.bootstrap, "--json", *words]
        done = subprocess.run(command, input=text, stdout=subprocess.PIPE, text=True, check=check)
        return [json.loads(line) for line in done.stdout.splitlines()]

    names = [each["topic"] for each in topics("list", "--internal")]
    # A partition that is being moved has additional replicas, and a new plan would keep them.
    moving = {(each["topic"], each["partition"]) for each in topics("reassign", "--list")}
    partitions = {
        f"{topic['topic']}:{each['partition']}": each | {"topic": topic["topic"]}
        for topic in (topics("describe", "--", *names) if names else [])
        for each in topic["partitions"]
        if (topic["topic"], each["partition"]) not in moving
    }
    if options.direction == "away":
        chosen = {name for name, each in partitions.items() if each["leader"] == each["replicas"][0] == options.broker}
        with options.file.open("a") as file:
            print(*chosen, file=file)
    else:
        chosen = set(options.file.read_text().split())
    plan = [
        each | {"replicas": reorder(each["replicas"], options.broker, options.direction)}
        for name, each in partitions.items()
        if name in chosen
    ]
    if plan:
        topics("reassign", "--file", "-", "--execute", "--wait", options.seconds, text=json.dumps({"partitions": plan}))
    topics("elect", "preferred", check=False)  # a preferred replica may be out of sync
    if options.direction == "back":
        options.file.unlink()


if __name__ == "__main__":
    main()
