name: Tests

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: tests-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  linux:
    # The oldest supported Python is Debian's own, and runs all checks. The newest one runs `make test`.
    strategy:
      fail-fast: false
      matrix:
        include:
          - {image: "debian:12", command: .ci/run}
          - {image: "python:3.15-bookworm", command: make test}
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # The tests use Debian's packages. Some of them mount file systems on loop devices, or create networks.
    # The volume keeps their files off the container's overlay file system.
    container:
      image: ${{ matrix.image }}
      options: --privileged --init --shm-size 2g
      volumes:
        - /dev:/dev
        - /mnt/kstore-tmp:/tmp
    steps:
      - name: Install what the tests do not install themselves
        run: |
          chmod 1777 /tmp
          apt-get update
          apt-get install --yes --no-install-recommends \
            build-essential ca-certificates default-jdk-headless git maven python3-dev python3-venv
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
      - uses: actions/cache@v4
        with:
          path: .cache/kafka-*
          key: jars-${{ hashFiles('tests/judge/pom.xml', 'tests/judge/home.py') }}
      # `make test-extended` installs MinIO with it.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: ${{ matrix.command }}

  macos-preview:
    runs-on: macos-latest
    timeout-minutes: 30
    # The preview has never run on a Mac, so its failure does not block a change yet.
    continue-on-error: true
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - run: make test-preview
