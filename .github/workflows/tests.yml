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
    # The Python of .python-version runs all checks. The newest supported one runs `make test`.
    strategy:
      fail-fast: false
      matrix:
        include:
          - {python: "3.14", command: .ci/run}
          - {python: "3.15", command: make test}
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # The tests use Debian's packages. Some of them mount file systems on loop devices, or create networks.
    # The volume keeps their files off the container's overlay file system.
    container:
      image: gcc:16
      options: --privileged --init --shm-size 2g
      volumes:
        - /dev:/dev
        - /mnt/kstore-tmp:/tmp
    steps:
      - name: Install what the tests do not install themselves
        run: |
          chmod 1777 /tmp
          apt-get update
          apt-get install --yes --no-install-recommends maven
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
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
          python-version-file: .python-version
      - run: make test-preview
