"""The options of Cython and of the C compiler. These environment variables change them:

KSTORE_PORTABLE=1     the form in plain POSIX, which macOS always gets (docs/reference/platforms.md)
KSTORE_SANITIZE=1     AddressSanitizer and UBSan in C and Cython (`make sanitize`)
KSTORE_PROFILE=1      keeps frame pointers, for perf
KSTORE_UNOPTIMIZED=1  -O0, for the fastest build (the simulator's mutants)
KSTORE_STRICT=1       warnings in our own C are errors (CI)
"""

import os
import re
import sys


def is_on(name: str) -> bool:
    return os.environ.get(f"KSTORE_{name.upper()}") == "1"


# Each combination has its own directory, so a return to the ordinary build compiles nothing.
VARIANTS = [name for name in ("portable", "sanitize", "profile", "unoptimized") if is_on(name)]

# The module with Cython's helpers, which each other module would otherwise compile again. A mutant is built alone.
SHARED_HELPERS = None if is_on("unoptimized") else "kstore._native._cython_helpers"

CYTHON_DIRECTIVES = {
    "language_level": 3,
    "boundscheck": False,
    "wraparound": False,
    "cdivision": True,
    "initializedcheck": False,
    "embedsignature": True,
    "binding": True,
    "emit_code_comments": False,
    "auto_pickle": False,
    "freethreading_compatible": False,
}

SANITIZERS = ["-fsanitize=address,undefined", "-fno-sanitize-recover=undefined"] if is_on("sanitize") else []
# These save GCC's time and change no code: no garbage collection below 256 MiB, and no analysis for warnings.
QUICK_GCC = ["-pipe", "--param=ggc-min-heapsize=262144", "-ftrack-macro-expansion=0", "-Wno-all"]
# Cython's code consists mostly of calls and reference counts, for which these passes of -O2 gain nothing. They take a
# third of GCC's time. The C core keeps them.
SKIPPED_PASSES = [
    "code-hoisting",
    "crossjumping",
    "cse-follow-jumps",
    "expensive-optimizations",
    "gcse",
    "ipa-icf",
    "rerun-cse-after-loop",
    "schedule-insns2",
    "tree-pre",
    "tree-tail-merge",
    "tree-vectorize",
    "tree-vrp",
]

# These modules run rarely, or spend their time in system calls or in the C core. -Og compiles them in half the time.
LIGHTLY_OPTIMIZED = {
    "kstore._native.checks.odd_batches",
    "kstore._native.checks.sound_part",
    "kstore._native.checksum",
    "kstore._native.codec_functions",
    "kstore._native.storage.compaction",
    "kstore._native.storage.file_lock",
    "kstore._native.storage.new_files",
    "kstore._native.storage.open_files",
    "kstore._native.storage.plan",
    "kstore._native.storage.writeback",
    "kstore._native.storage.writeback_pace",
    "kstore._native.storage.writeback_queue",
    "kstore._native.storage.zeros_ahead",
    "kstore._native.system.build",
    "kstore._native.system.byte_locks",
    "kstore._native.system.disk_reads",
    "kstore._native.system.inotify",
    "kstore.embedded.paths.directory_locks",
    "kstore.embedded.process.exit_status",
    "kstore.embedded.queues.workers",
    "kstore.server.connections.loop_timer",
    "kstore.server.handlers.produce_early_checks",
    "kstore.server.java_hash",
    "kstore.server.waiting.round_writer_core",
}


def common_flags(optimization: str = "-O2") -> list[str]:
    is_portable = sys.platform != "linux" or is_on("portable")
    optimization = "-O0" if is_on("unoptimized") else "-O1" if SANITIZERS else optimization
    debugging = ["-g", "-fno-omit-frame-pointer"] if SANITIZERS or is_on("profile") else ["-g0"]
    return ["-Isrc", "-D_GNU_SOURCE", f"-DKS_PORTABLE={int(is_portable)}", optimization, *debugging, *SANITIZERS]


def core_flags() -> list[str]:
    warnings = ["-Wall", "-Wextra", "-Wconversion", *(["-Werror"] if is_on("strict") else [])]
    return ["-std=c23", "-fvisibility=hidden", *common_flags(), *warnings]


def module_flags(is_gcc: bool, name: str = "") -> list[str]:
    optimization = "-Og" if name in LIGHTLY_OPTIMIZED else "-O2"
    flags = ["-std=gnu23", *common_flags(optimization)]  # Modules include the headers of the core.
    if sys.platform == "linux":
        flags.append("-fno-plt")  # Most of the time goes into short calls of libpython, which this makes direct.
    if is_gcc:
        flags += [*QUICK_GCC, *(f"-fno-{each}" for each in SKIPPED_PASSES)]
    return flags


def without_warnings(command: list[str]) -> list[str]:
    """The words that can change the output. -Wl, -Wa and -Wp pass options to other programs."""
    return [word for word in command if not re.match(r"-W(?![lap],)|-w$|-pedantic|-f(no-)?diagnostics-", word)]
