# Builds the packages of a release, and attaches them to this run. It uploads to no package index.
name: Wheels

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  wheels:
    strategy:
      fail-fast: false
      matrix:
        python: ["3.14", "3.15"]
    runs-on: ubuntu-latest
    timeout-minutes: 60
    # It has a compiler for C23, and the oldest glibc that the wheels promise to work with.
    container: quay.io/pypa/manylinux_2_28_x86_64
    steps:
      - run: dirname "$(readlink -f "$(command -v python${{ matrix.python }})")" >> "$GITHUB_PATH"
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
      - run: make wheels ONLY="--python python3"
      - name: Check that the wheel has the version of the tag
        if: github.ref_type == 'tag'
        run: ls dist/kstore-"${GITHUB_REF_NAME#v}"-*.whl
      - name: Install the wheel, and write a record
        run: |
          python3 -m pip install dist/*_x86_64.whl
          cd "$RUNNER_TEMP"
          python3 -c 'import kstore; log = kstore.Log.open("events"); assert log[log.append("a")].value == b"a"'
      - run: cp build/wheels/sdist/*.tar.gz dist
        if: matrix.python == '3.14'
      - uses: actions/upload-artifact@v4
        with:
          name: dist-${{ matrix.python }}
          path: dist
          if-no-files-found: error

  collect:
    needs: wheels
    runs-on: ubuntu-latest
    steps:
      - uses: actions/upload-artifact/merge@v4
        with:
          name: dist
          delete-merged: true
