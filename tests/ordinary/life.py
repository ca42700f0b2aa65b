"""The life of one log, in which only ordinary things happen. No disk fails, so nothing may be lost or reported.

The seed decides all steps. Only the moments of background work differ between two runs.
"""

import io
import logging
import re
import shutil
import time
from contextlib import contextmanager, redirect_stdout
from copy import deepcopy
from random import Random

import kstore
from kstore.cli.commands.log.verify import verify
from tests.ordinary.model import HOUR_MS, Model, Settings
from tests.ordinary.program import CURSOR, QUEUE, TOPIC, Program, Warnings, content_of

# The manual announces these warnings for the steps below. Every other one fails the check.
EXPECTED = re.compile(
    "compaction waits for an unfinished, delayed or failed job"
    "|finished records are kept|this cursor has never committed"
    "|lets a power cut lose"
)
# A single log may become a shared one and a store, and a broker may serve a store.
NEXT_KINDS = {"single": ["shared", "store"], "shared": ["single"], "store": ["broker"], "broker": ["store"]}


def refuse_warnings(lines):
    unexpected = [line for line in lines if not EXPECTED.search(line)]
    assert not unexpected, "\n".join(unexpected)


@contextmanager
def no_warnings():
    logging.root.addHandler(warnings := Warnings())
    try:
        yield
    finally:
        logging.root.removeHandler(warnings)
    refuse_warnings(warnings.take())


def assert_intact(*paths):
    with redirect_stdout(io.StringIO()) as output:
        findings = verify(list(map(str, paths)), as_json=False, quiet=True)
    assert not findings.damage, output.getvalue()
    assert not re.search(r"lost|\[hole\]|\[damaged-end\]", output.getvalue()), output.getvalue()


class Life:
    def __init__(self, root, kind, seed):
        self.path, self.backup, self.kept_backup = root / "data", root / "backup", root / "kept"
        self.kind = kind
        self.random = Random(f"{kind} {seed}")
        self.model = Model()
        # The model, the kind and the settings at the time of `kept_backup`.
        self.kept = None
        self.now_ms = int(time.time() * 1000)
        self.settings = self.program = None
        self.story = []
        # Each life leaves out some steps, because one of them may always repair the state that another one needs.
        optional = [self.truncate, self.delete_before, self.finish_some, self.drain, self.pass_time, self.close]
        self.left_out = [step for step in optional if self.random.random() < 0.4]

    def run(self, steps):
        try:
            self.start()
            for _ in range(steps):
                weights = self.choices() | dict.fromkeys(self.left_out, 0)
                [step] = self.random.choices(list(weights), weights.values())
                self.story.append(step.__name__)
                step()
                self.check()
        except BaseException as error:
            error.add_note("\n".join(self.story))
            raise
        finally:
            if self.program is not None:
                self.kill()

    def choices(self):
        if self.program is None:
            return {self.start: 10, self.copy: 1, self.restore: bool(self.kept)}
        deletes = self.settings.has_policy("delete")
        return {
            self.append: 8,
            self.compact: 5 * self.settings.has_policy("compact"),
            self.truncate: 3 * (self.kind != "shared"),
            self.configure: 2 * (self.kind in ("store", "broker")),
            self.delete_before: 2,
            self.finish_some: 2,
            self.drain: 2 * deletes,
            self.pass_time: 2,
            self.flush: 1,
            self.keep_backup: 1,
            self.close: 3,
            self.kill: 4,
        }

    def call(self, name, *arguments, **keywords):
        self.story.append(f"    {name}{arguments!r:.700}")
        result = self.program.call(name, *arguments, **keywords)
        self.story[-1] += f" -> {result}"
        return result

    # --- the checks after each step ---

    def check(self):
        self.model.allow_removals(self.settings, self.now_ms)
        if self.program is not None:
            self.model.check(self.program.call("content"))
        with no_warnings():
            self.check_files(self.path)
            if self.program is not None or not list(self.path.glob("*/*.swap")):  # docs/broker/backup.md
                kstore.backup(self.path, self.backup)
                self.check_files(self.backup)

    def check_files(self, path):
        assert_intact(path)
        with kstore.Log.open(path / f"{TOPIC}-0", readonly=True) as log:
            self.model.check(content_of(log))

    # --- the steps of a running program ---

    def append(self):
        """Runs of new keys and of one key let compaction empty the end of a segment, and leave its start whole."""
        random, batches, expected = self.random, [], []
        keys = random.choice([1, 1, 4, 10**6, 10**6])
        is_large = min(self.settings.options[name] for name in ("segment_bytes", "max_message_bytes")) > 5000
        for _ in range(random.choice([1, 2, 5, 12])):
            sizes = random.choices([0, 10, 10, 40, 40, 1000 if is_large else 60], k=random.choice([1, 1, 3]))
            batches.append([(b"%d" % random.randrange(keys), random.randbytes(size) or None) for size in sizes])
            expected.append(self.model.append(batches[-1], self.now_ms))
        self.story[-1] += f" {expected} with {keys} keys"
        assert self.program.call("append", batches) == expected

    def compact(self):
        self.call("on_log", "compact")

    def flush(self):
        self.call("on_log", "flush")

    def draw_offset(self):
        start_offset, end_offset = self.program.call("content").start_offset, self.model.end_offset
        share = min(max(self.random.uniform(-0.2, 1.2), 0), 1)
        return start_offset + round(share * (end_offset - start_offset))

    def truncate(self):
        offset = self.draw_offset()
        if (end_offset := self.call("truncate", offset, self.model.positions)) is not None:
            self.model.truncate(offset, end_offset)
            self.begin_new_backup()

    def delete_before(self):
        self.model.delete_before(offset := self.draw_offset())
        self.call("on_log", "delete_before", offset)

    def finish(self, reader, count):
        model = self.model
        offsets = self.call("finish", reader, model.positions[reader], count)
        model.finish(reader, offsets, is_at_end=len(offsets) < count)

    def finish_some(self):
        self.finish(self.random.choice([QUEUE, CURSOR]), self.random.choice([1, 5, 1000]))

    def drain(self):
        for reader in (QUEUE, CURSOR):
            self.finish(reader, 10**6)
        if not self.settings.deletes_finished:
            self.model.delete_before(self.call("on_log", "delete_finished", QUEUE))
        if self.random.random() < 0.5:  # A script ends when its work is done.
            self.close()

    def pass_time(self):
        self.now_ms += (milliseconds := self.random.choice([20_000, 70_000, 3 * HOUR_MS, 30 * HOUR_MS]))
        self.call("pass_time", milliseconds)

    def configure(self):
        self.settings = Settings.draw(self.random, self.kind)
        self.call("configure", self.settings)

    def keep_backup(self):
        shutil.rmtree(self.kept_backup, ignore_errors=True)
        kstore.backup(self.path, self.kept_backup)
        self.kept = deepcopy(self.model), self.kind, self.settings

    def close(self):
        self.call("close")
        self.kill()

    def kill(self):
        self.program.kill()
        self.program = None

    # --- the steps while no program runs ---

    def start(self):
        if self.settings is not None and self.random.random() < 0.1:
            was_single, self.kind = self.kind == "single", self.random.choice(NEXT_KINDS[self.kind])
            if was_single and self.kind == "store":
                self.begin_new_backup()
        self.settings = Settings.draw(self.random, self.kind)
        self.program = Program(refuse_warnings)
        self.call("open", self.kind, str(self.path), self.settings, self.now_ms)

    def copy(self):
        """Like `cp -a`, or like `cp -r`, which gives the files new times."""
        original = self.path.rename(self.path.with_name("original"))
        sockets = [path.name for path in original.iterdir() if path.is_socket()]
        copy_file = self.random.choice([shutil.copy2, shutil.copy])
        shutil.copytree(original, self.path, copy_function=copy_file, ignore=shutil.ignore_patterns(*sockets))
        shutil.rmtree(original)

    def restore(self):
        shutil.rmtree(self.path)
        shutil.copytree(self.kept_backup, self.path)
        self.model, self.kind, self.settings = deepcopy(self.kept)
        self.begin_new_backup()

    def begin_new_backup(self):
        """A backup is not replaced by a log that has lost its end, or by another source."""
        shutil.rmtree(self.backup, ignore_errors=True)
