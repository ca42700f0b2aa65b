PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin
PORT ?= 9092
DATA ?= ./data

INSTALL := $(BIN)/python -m build_support.tools install

.DEFAULT_GOAL := build
# All targets share one environment, and setup.py runs its own jobs in parallel.
.NOTPARALLEL:
# Only the stamps in $(VENV) are files.
.PHONY: $(shell sed -n 's/^\([a-z][a-z0-9-]*\):.*/\1/p' Makefile)

# The help lists a target with the text after its "##", under the last heading that begins with "###".
DAILY := build run test-fast lint test bench help-all

### General

help: ## the targets for every day, and the names of all others
	@for target in $(DAILY); do awk -F ':.*## ' "/^$$target:.*## /"'{printf "make %-11s %s\n", $$1, $$2}' Makefile; done
	@echo
	@awk -F ':.*## ' '/^### /{if (line) print line; line = sprintf("%-16s", substr($$0, 5))} \
	    /^[a-z0-9-]+:.*## /{if (length(line $$1) >= 100) {print line; line = sprintf("%16s", "")} line = line " " $$1} \
	    END{print line}' Makefile

help-all: ## describes all targets
	@awk -F ':.*## ' '/^### /{print "\n" substr($$0, 5)} /^[a-z0-9-]+:.*## /{printf "make %-20s %s\n", $$1, $$2}' Makefile

# An environment contains absolute paths. So it is made again if the clone was moved or copied, or if its Python is gone
# or too old.
STALE_VENV := $(shell $(BIN)/python -ISc 'import sys; sys.exit(sys.version_info < (3, 14))' 2> /dev/null && \
    test "$$(cat $(VENV)/.created 2> /dev/null)" = "$$(pwd -P)" || echo stale-venv)

stale-venv:

$(VENV)/.created: $(STALE_VENV)
	@command -v $(PYTHON) > /dev/null || { printf '%s\n' "kstore cannot be built without $(PYTHON). As root:" \
	    "  Debian, Ubuntu:  apt-get install build-essential python3-dev python3-venv" \
	    "  Fedora:          dnf install gcc python3-devel" "  Arch:            pacman -S base-devel python"; exit 1; }
	@$(PYTHON) -m build_support.prerequisites
	rm -rf $(VENV)
	$(PYTHON) -m venv $(VENV)
	@pwd -P > $@

$(VENV)/.installed: $(VENV)/.created pyproject.toml constraints.txt
	$(BIN)/python -m build_support.tools set-up $(EXTRAS)
	@touch $@

# It always runs, because only setup.py knows whether the sources, the compiler and its options are still the same.
# Without the bytecode, each start with PYTHONDONTWRITEBYTECODE would compile the sources again.
modules: $(VENV)/.installed
	@$(BIN)/python setup.py --quiet build_ext --inplace
	@$(BIN)/python -m compileall -q kstore

$(VENV)/.built: $(VENV)/.installed setup.py | modules
	$(BIN)/pip install --quiet --disable-pip-version-check --no-build-isolation --no-deps --editable .
	@touch $@

# The first build already installs the EXTRAS of the target that asks for it, while the compiler runs.
$(VENV)/.cli: EXTRAS := cli console
$(VENV)/.test: EXTRAS := test
$(VENV)/.lint: EXTRAS := lint

$(VENV)/.cli $(VENV)/.test $(VENV)/.lint: $(VENV)/.built
	$(INSTALL) $(EXTRAS)
	@touch $@

$(VENV)/.bench: $(VENV)/.test
	$(INSTALL) bench
	@touch $@

build: $(VENV)/.built ## compiles kstore into .venv

free-port:
	@! command -v $(PYTHON) > /dev/null || $(PYTHON) -m build_support.prerequisites '$(PORT)'

run: free-port $(VENV)/.cli ## starts a broker: PORT=n DATA=dir
	@echo "A broker on localhost:$(PORT) over $(DATA); Ctrl-C stops it. In another terminal:"
	@echo "  . $(BIN)/activate"
	@echo "  kstore cluster status -b 127.0.0.1:$(PORT)"
	@$(BIN)/kstore-server --data-dir "$(patsubst ~/%,$(HOME)/%,$(DATA))" --port $(PORT)

clean: ## removes everything that was built
	rm -rf build $(VENV) *.egg-info
	find kstore -name "*.so" -delete

### Tests

# tests/setup/prepare.py installs what is missing. KSTORE_CACHE names a cache of Kafka's jars to share between clones.
peers: $(VENV)/.test
	@$(PYTHON) tests/setup/prepare.py packages jars

judges: peers
	@$(BIN)/python -m tests.judge.class_archives

# Four workers keep two cores busy, because many tests wait for other processes. Without bytecode each of them would
# compile all tests. The faulthandler ends a worker that hangs within a client library, where pytest-timeout cannot.
PARALLEL_PYTEST := PYTHONDONTWRITEBYTECODE= $(BIN)/pytest -n 4 --dist worksteal
HANG_S := 360
END_HANGS = -o faulthandler_timeout=$(HANG_S) -o faulthandler_exit_on_timeout=true

test: judges ## the tests for every change, in about ten minutes
	$(PARALLEL_PYTEST) $(END_HANGS)

test-extended: judges ## longer tests, which CI runs after `make test`
	@$(PYTHON) tests/setup/prepare.py fuse minio seaweedfs
	$(PARALLEL_PYTEST) $(END_HANGS) -m "extended and not slow"

# Its longest tests, such as the real power cuts, may take an hour.
test-long: HANG_S := 3660
test-long: judges ## the tests of `make test` and `make test-extended`, with many more random cases
	@$(PYTHON) tests/setup/prepare.py fuse minio seaweedfs
	KSTORE_LONG=1 $(PARALLEL_PYTEST) $(END_HANGS) -m "not slow"

# Kafka 4.3 judges here, and 4.4 in `make test`. KSTORE_KAFKA_4 chooses the other one for either.
test-slow: export KSTORE_KAFKA_4 ?= 4.3.0
test-slow: judges ## the tests that CI leaves out, except those of `make wheel-test`
	$(PARALLEL_PYTEST) -m slow --ignore tests/setup/test_wheels.py

# Stored records, groups and certificates get older every day, and their tests must not notice. TESTS= selects others.
TESTS ?= tests/promises $(shell grep -rlE --include 'test_*.py' --exclude-dir promises 'tests\.(golden|promises)' tests) \
    tests/security/test_key_stores.py tests/security/test_same_as_java.py tests/server/authentication tests/fuzz/test_handshakes.py

test-later: judges ## the tests with stored data or certificates, with the clock set forward: DAYS=n
	@$(PYTHON) tests/setup/prepare.py faketime
	$(CC) -shared -fPIC -o build/faketime_waits.so tests/setup/faketime_waits.c
	LD_PRELOAD=$(abspath build/faketime_waits.so) FAKETIME_DONT_FAKE_MONOTONIC=1 FAKETIME_FORCE_MONOTONIC_FIX=0 \
	    faketime -m -f +$(or $(DAYS),1096)d env $(PARALLEL_PYTEST) $(END_HANGS) $(TESTS)

QUICK_OF_UPPER_LAYERS := tests/server/config tests/server/connections tests/server/test_dispatch.py tests/security/test_sasl.py \
    tests/embedded/test_log.py tests/embedded/queues/test_queue.py tests/testing/test_topics.py tests/cli/test_output.py

# The loop while you write code: under a minute, without Kafka or ZooKeeper.
test-fast: $(VENV)/.test ## quick tests of each package, in under a minute
	$(BIN)/pytest -q -n 2 --dist worksteal -m "not (full or extended or slow or kafka or kcat or fuse)" \
	    tests/_native tests/client tests/cluster tests/common tests/coordinator tests/errors tests/golden tests/log/*/ tests/protocol \
	    tests/remote tests/replica tests/test_*.py $(QUICK_OF_UPPER_LAYERS)

# The tracked files and Cython's translations, in another directory.
copy_to = mkdir -p $(1) && git ls-files -z | xargs -0 cp -pRu --parents -t $(1) $(wildcard build/cython)

# Each in a copy with its own environment. PYTHONS="/path/to/python ..." names other ones than those on the PATH.
PYTHONS ?= python3.14 python3.15

test-python: ## the tests of the library, the fixtures and TLS on Python 3.14 and 3.15
	@for python in $(PYTHONS); do $$python --version || exit; done
	for python in $(PYTHONS); do \
	    copy=build/$$($$python -c 'import sys; print(sys.implementation.cache_tag)') && $(call copy_to,$$copy) && \
	    $(MAKE) -C $$copy PYTHON=$$python $(VENV)/.test && \
	    (cd $$copy && $(PARALLEL_PYTEST) -m "not (slow or kafka or kcat)" tests/embedded tests/operations \
	        tests/testing tests/docs/test_readme.py \
	        tests/docs/test_library.py tests/server/authentication/test_secured_listeners.py tests/server/test_app.py) || exit; \
	done

test-portable: $(VENV)/.test ## links the portable build for macOS, and tests it here under some rules of macOS
	$(call copy_to,build/portable)
	$(BIN)/python -m tests.portable.check build/portable

# It needs no other tool than pip does, so it is meant to work on a Mac.
test-preview: ## installs kstore as a user does, and tries each feature of the portable build once
	$(PYTHON) -m venv build/preview
	KSTORE_PORTABLE=1 build/preview/bin/pip install --quiet --prefer-binary '.[cli,console]' pytest pytest-timeout
	cp tests/portable/test_preview.py build/preview
	cd build/preview && bin/pytest -c /dev/null --noconftest --rootdir . --timeout 120 test_preview.py

roll-test: peers ## a cluster under load from an earlier release to this code: FROM=its built checkout
	$(if $(FROM),,$(error FROM must name a built checkout of an earlier release))
	FROM=$(FROM) $(BIN)/pytest -q -s tests/promises/roll.py

### Long searches

# DISK=/some/dir runs kill-test, fail-calls and interrupts on the file system of that directory.
ON_DISK = $(if $(DISK),KSTORE_DISK=$(DISK) PYTEST_DEBUG_TEMPROOT=$(DISK))

# A process that appends is killed with -9 ROUNDS times (20 in `make test`).
kill-test: $(VENV)/.test ## kills a writing process again and again
	$(ON_DISK) KSTORE_KILL_ROUNDS=$(or $(ROUNDS),1000) $(BIN)/pytest -q -o timeout=7200 tests/log/test_kill.py

# Every byte of 256 KiB of log directories flipped, and every file cut at every length (some hundreds in `make test`).
damage: $(VENV)/.test ## flips every byte and cuts every file
	KSTORE_DAMAGE=all $(BIN)/pytest -q -n 2 tests/log/test_damage.py

# A process whose N-th open, write, fsync, rename, read, truncate or unlink fails, for every N (some in `make test`).
fail-calls: $(VENV)/.test ## fails every system call in turn
	$(ON_DISK) KSTORE_FAIL_CALLS=all $(BIN)/pytest -q -n 2 tests/embedded/test_system_calls.py

# A program that gets a signal or an exception at the N-th line of the library, for every N (some in `make test`).
interrupts: $(VENV)/.test ## interrupts the library at every line in turn
	$(ON_DISK) KSTORE_INTERRUPTS=all $(BIN)/pytest -q -n 2 tests/embedded/test_host_program.py

# Clusters on a real ZooKeeper whose sessions end and whose brokers are killed, beside Kafka's too (the short ones are in
# `make test`).
cluster-test: peers ## clusters on a real ZooKeeper
	$(BIN)/pytest -q tests/zk tests/chaos

# Three brokers under load and random faults for MINUTES. SEED=n repeats an earlier run. BESIDE_KAFKA=1 makes one of
# the three an Apache Kafka broker. KRAFT=1 puts three controllers of Kafka 4.4 in place of ZooKeeper. TIERED=1 turns on
# tiered storage. A failure leaves all directories and logs, and says where.
chaos: peers ## three brokers under random faults: MINUTES=n
	$(BIN)/python -m tests.chaos --minutes $(or $(MINUTES),60) $(if $(SEED),--seed $(SEED)) \
		$(if $(BESIDE_KAFKA),--kafka) $(if $(KRAFT),--kraft) $(if $(ROLLING),--rolling-restarts) \
		$(if $(TIERED),--tiered)

# One broker at transaction version 2, with kills and late EndTxn requests, for MINUTES.
chaos-version-2: peers ## the same for transaction version 2
	KSTORE_CHAOS_MINUTES=$(or $(MINUTES),60) $(BIN)/pytest -q -s tests/chaos/test_transactions.py -k version_2

# Transactions with all clients and faults, and in 10,000 partitions. Needs Go.
transaction-test: peers ## transactions with all clients and faults
	$(BIN)/pytest -q tests/server/transactions tests/interop/test_transactions.py tests/zk/test_transactions.py

# Three brokers under a controller of Kafka 4.4, with its defaults. Needs Go. ONLY=TestTxnEtl selects tests.
franz-go-test: peers ## franz-go's own tests with Kafka 4's defaults
	$(if $(ONLY),KSTORE_GO_TESTS='$(ONLY)') $(BIN)/pytest -q -s tests/kraft/test_franz_go.py

# TLS, logins and ACLs with all clients, beside Kafka and in clusters. Needs Node.js with npm.
security-test: peers ## TLS, logins and ACLs with all clients
	$(BIN)/pytest -q tests/security

# Whole clusters in virtual time, one seed after the other, on all cores: SEEDS=20000:30000. It goes on where it was
# stopped (build/sim); `make sim-story SEED=20017` tells one, `make sim-mutants` breaks the rules in turn.
SEEDS ?= 20000:20400

sim: $(VENV)/.test ## clusters in virtual time: SEEDS=a:b, TIERED=1, FLUSHING=1, OUTAGES=1
	$(BIN)/python -m tests.sim $(if $(TIERED),--tiered) $(if $(FLUSHING),--flushing) $(if $(OUTAGES),--outages) $(SEEDS)

year: $(VENV)/.test ## logs, brokers and clusters grow old in virtual time: SEEDS=a:b
	KSTORE_YEAR_SEEDS=$(SEEDS) $(BIN)/pytest -q -n 2 --dist worksteal tests/aging

ordinary: $(VENV)/.test ## ordinary use of logs, stores and brokers with changing settings: SEEDS=a:b
	KSTORE_ORDINARY_SEEDS=$(SEEDS) $(BIN)/pytest -q -n 3 --dist worksteal tests/ordinary/test_life.py

heal: $(VENV)/.test ## damages replicas, and kills them during the repair: SEEDS=a:b
	KSTORE_HEAL_SEEDS=$(SEEDS) $(BIN)/pytest -q -n 3 --dist worksteal tests/damage/test_seeds.py

sim-story: $(VENV)/.test ## prints one run of the simulator: SEED=n, TIERED=1, FLUSHING=1, OUTAGES=1
	$(BIN)/python -m tests.sim $(if $(TIERED),--tiered) $(if $(FLUSHING),--flushing) $(if $(OUTAGES),--outages) --story $(SEED)

sim-mutants: $(VENV)/.test ## breaks the replication rules one by one
	$(BIN)/python -m tests.sim.mutants $(RULES)

### Files and checks

# Renews the stubs that tell type checkers the fields of messages.
stubs: $(VENV)/.built ## renews the stubs of the messages
	$(BIN)/python -m tests.setup.message_stubs

# Renews the tables of the manual that come from the code.
docs: $(VENV)/.test ## renews the generated tables and the reference of the manual
	$(BIN)/python docs/generate.py
	$(BIN)/python docs/reference.py
	$(BIN)/python docs/commands.py

promises: judges ## replaces the recorded interfaces of the last release by today's: RELEASE=X.Y
	$(if $(RELEASE),,$(error RELEASE must name the new release, as in RELEASE=0.9))
	$(BIN)/python -m tests.promises.release $(RELEASE)

constraints: $(VENV)/.created ## pins the newest versions of all Python packages in constraints.txt
	$(BIN)/python -m build_support.tools renew

pictures: ## draws the pictures of the manual, with Graphviz
	for picture in docs/images/*.dot; do dot -Tsvg $$picture -o $${picture%.dot}.svg || exit; done

lint: $(VENV)/.lint ## linters and the type checker
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/python tests/setup/check_text.py
	$(BIN)/mypy
	PATH="$(abspath $(BIN)):$$PATH" cython-lint kstore
	$(CC) -fsyntax-only -Werror $$($(BIN)/python -c 'from build_support import options; print(*options.core_flags())') src/*.c
	$(BIN)/clang-format --dry-run --Werror src/*.[ch] tests/fuzz/native/*.[ch]
	cd deploy/ansible && PATH="$(abspath $(BIN)):$$PATH" LC_ALL=C.UTF-8 ansible-lint --offline --strict --nocolor -q < /dev/null

# The same modules once more, with AddressSanitizer and UBSan, beside the ordinary ones. Any finding aborts the run.
# PYTHONMALLOC=malloc shows each object of Python to the sanitizer. Leaks are not looked for: CPython itself frees
# little at its exit, so that every report of them would be about the interpreter.
SANITIZED := build/sanitize/lib

sanitize: $(VENV)/.test ## the native code under AddressSanitizer and UBSan
	KSTORE_SANITIZE=1 $(BIN)/python setup.py --quiet build \
	    --build-base build/sanitize --build-lib $(SANITIZED)
	env LD_PRELOAD="$$(gcc -print-file-name=libasan.so) $$(gcc -print-file-name=libstdc++.so)" \
	    ASAN_OPTIONS=detect_leaks=0:allocator_may_return_null=1 UBSAN_OPTIONS=print_stacktrace=1 \
	    CI= KSTORE_EXAMPLES=400 PYTHONMALLOC=malloc KSTORE_SANITIZED=$(SANITIZED) \
	    $(BIN)/python -m pytest -n 2 -m "not kafka and not kcat" -p no:cacheprovider -p no:kstore -o timeout=1200 \
	    -o "pythonpath=$(SANITIZED) ." tests/_native tests/replica tests/log/partition \
	    tests/embedded/reading tests/embedded/queues tests/embedded/test_arguments.py tests/embedded/test_batch.py \
	    tests/embedded/shared tests/damage/test_unchecked_bytes.py tests/operations/verifying tests/cli/repair/test_log_repair.py \
	    tests/log/storage/test_writeback.py tests/log/test_zeros_at_the_end.py tests/embedded/test_batch_backlog.py \
	    tests/embedded/zeros --ignore tests/embedded/zeros/test_disks.py \
	    tests/server/connections tests/server/network/test_event_loop.py tests/server/waiting/test_timers.py \
	    tests/server/quotas/test_client_quotas_core.py tests/server/test_durations.py tests/server/test_java_hash.py \
	    tests/log/queues tests/coordinator/test_last_records.py \
	    tests/remote/test_fuzz.py \
	    tests/client tests/server/shares tests/server/handlers/test_*fetch*.py tests/server/handlers/test_produce*.py \
	    tests/coordinator/group/test_*.py tests/server/handlers/test_list_offsets.py tests/fuzz/test_native_loops.py \
	    tests/coordinator/transaction tests/server/transactions tests/server/coordinators \
	    tests/log/storage/test_checkpoint_file.py tests/durable/test_broker.py tests/durable/test_replay.py

# libFuzzer over the C core: MINUTES=n for all targets together, or RUNS=n inputs for each.
fuzz: ## libFuzzer over the C code
	@$(PYTHON) tests/setup/prepare.py clang
	$(PYTHON) tests/fuzz/native $(if $(RUNS),--runs $(RUNS),--minutes $(or $(MINUTES),5)) $(if $(ONLY),--only $(ONLY)) $(if $(KEEP),--keep)

# All parsers above the C code. RUNS=n mutations for each version of each request, and each kind of file and record.
fuzz-python: $(VENV)/.test ## mutated requests, files and records
	KSTORE_FUZZ_RUNS=$(or $(RUNS),200000) $(BIN)/pytest -q -n 2 tests/fuzz/test_parsers.py tests/fuzz/test_native_loops.py \
	    tests/fuzz/test_handshakes.py tests/fuzz/test_access_parsers.py tests/protocol/test_hostile.py

# 2,000 idle connections, 200 that never read, 200 that send a byte a second: on a machine that does nothing else.
crowd: $(VENV)/.test ## thousands of idle and slow clients
	KSTORE_CROWD=all $(BIN)/pytest -q -s tests/fuzz/test_crowds.py

### Benchmarks

# benchmarks/README.md describes the benchmarks and their variables. Only the command line may set NAME, because some
# systems have the name of the host in that environment variable.
NAME =
WITHOUT_JAVA := help release scans commands fixtures idle-workers churn

define run_benchmark
@$(PYTHON) tests/setup/prepare.py fuse $(if $(filter $(1),$(WITHOUT_JAVA)),,packages jars jmx-exporter)
$(BIN)/python -m benchmarks $(1) $(strip $(if $(SHORT),--short) $(if $(ALONE),--alone) \
    $(if $(ONLY),--only "$(ONLY)") $(if $(ON),--on $(ON)) $(if $(ROUNDS),--rounds $(ROUNDS)) \
    $(if $(FROM),--against $(FROM)) $(if $(KSTORE),--checkout $(KSTORE)) \
    $(if $(DIR),--directory $(DIR)) $(if $(FS),--file-system $(FS)) $(OPTIONS))
endef

# Results are kept in .benchmarks, so that `make bench COMPARE=0001` compares with an earlier run; TABLE=file keeps the
# closing table. ONLY="peers shared" selects files, and ROWS="durable and not cloud" their tests, as pytest's -k does.
# The rows on the model of a cloud volume need root, here and in bench-release.
define run_pytest_benchmarks
@$(PYTHON) tests/setup/prepare.py fuse
$(BIN)/pytest $(patsubst %,benchmarks/*/bench_%.py,$(or $(ONLY),*)) -k '$(ROWS)' \
    -p no:cacheprovider --benchmark-only --benchmark-autosave \
    --benchmark-group-by=group --benchmark-sort=name --benchmark-columns=min,median,iqr,rounds \
    $(if $(COMPARE),--benchmark-compare=$(COMPARE)) $(if $(TABLE),--table $(TABLE))
endef

bench: build $(VENV)/.bench ## measures the parts of kstore (ONLY=peers), or runs a benchmark (NAME=help)
	$(if $(NAME),$(call run_benchmark,$(NAME)),$(run_pytest_benchmarks))

bench-release: build $(VENV)/.bench ## the library beside an earlier release: FROM=its built checkout
	$(if $(FROM),,$(error FROM must name a built checkout of an earlier release))
	$(call run_benchmark,release)

# 40 minutes, as root, on a quiet machine. SHORT=1 only tries the loads, and ONLY="busy-max tls-none" selects rows.
bench-page: build $(VENV)/.bench ## measures docs/performance.md; with FROM=a built release, its loads beside that
	$(call run_benchmark,page)

# ONLY="partitions acls" and ON="zookeeper library" select scenarios and back ends. DIR=/some/dir puts the files on a
# disk. KSTORE=../other runs the brokers of another clone.
bench-growth: build $(VENV)/.bench ## fails if a cost grows faster than the work
	$(call run_benchmark,growth)

# About ten minutes. ONLY="metadata offset-fetch-wide" selects rows, and ONLY=loads runs the named loads instead.
# SHORT=1 is a quick look with a cold Kafka, ALONE=1 leaves Kafka out, and KSTORE=../other runs another clone.
bench-apis: build $(VENV)/.bench ## fails if a regular request costs more CPU than on Kafka 4.4
	$(call run_benchmark,apis)

### Packages

# Wheels in dist, for x86-64 and arm64 and every CPython of this machine: ONLY="--python 3.14 --architecture x86_64".
wheels: ## builds wheels into dist
	@$(PYTHON) -m deploy.wheels $(ONLY)

# The same with Python and all packages that kstore needs, as directories that install without a network. It needs
# micromamba, or ONLY=--without-python.
bundle: ## builds wheels with all dependencies
	@$(PYTHON) -m deploy.bundle $(ONLY)

wheel-test: $(VENV)/.test ## installs and starts the wheels
	$(BIN)/pytest -q tests/setup/test_wheels.py

# As root, without a registry (docs/broker/container.md). With Docker, `docker build -t kstore .` is enough.
image: build ## builds the container image with podman
	@$(PYTHON) tests/setup/prepare.py podman
	$(BIN)/python -m deploy.image.podman

# In a network of its own, because the containers use fixed ports. ONLY=volume selects tests.
image-test: image judges ## the image with compose files, Testcontainers, volumes and stops
	$(BIN)/python -m tests.image.modules
	unshare --net sh -ec 'ip link set lo up; $(BIN)/pytest -q tests/image/containers.py -k "$(ONLY)"'

### The lab

# Seven booted machines on this one, set up by deploy/ansible. As root; DEBIAN=12, 13 or 12,13 (docs/internals/lab.md).
lab: ## seven machines on this one
	@$(PYTHON) -m deploy.lab up

lab-down: ## removes the lab
	@$(PYTHON) -m deploy.lab down

# The playbooks under load and with faults, in a new lab. A failure leaves the lab running, for CONTINUE=1.
lab-test: $(VENV)/.test ## the playbooks under load and faults
	@$(PYTHON) tests/setup/prepare.py jars
	$(BIN)/pytest -v -s --durations=0 --stepwise $(if $(CONTINUE),,--stepwise-reset) tests/lab/cluster_life.py

# A cluster with kstore_secured, in a new lab. It keeps running until `make lab-down`.
lab-test-secured: $(VENV)/.test ## the playbooks of a secured cluster
	@$(PYTHON) tests/setup/prepare.py jars
	$(BIN)/pytest -v -s --durations=0 --stepwise $(if $(CONTINUE),,--stepwise-reset) tests/lab/secured.py

# A cluster with kstore_kraft, in a new lab. SECURED=1 adds kstore_secured. It keeps running until `make lab-down`.
lab-test-kraft: $(VENV)/.test ## the playbooks with KRaft controllers
	@$(PYTHON) tests/setup/prepare.py jars
	$(BIN)/pytest -v -s --durations=0 --stepwise $(if $(CONTINUE),,--stepwise-reset) tests/lab/kraft.py

# Memory, CPU and disk of each machine under load, with kstore and with Kafka, in a new lab.
lab-figures: $(VENV)/.test ## measures the seven machines
	@$(PYTHON) tests/setup/prepare.py jars
	$(BIN)/python -m tests.lab.figures
