# The stages are in .ci/run, which also runs on any machine with Debian 12: docs/design/ci.md.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch: # runs what the schedule runs

permissions:
  contents: read

concurrency: # a pull request's new commit cancels its earlier run; each commit on main keeps its own
  group: ${{ github.event_name }}-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

jobs:
  stages:
    name: ${{ matrix.command }}
    strategy:
      fail-fast: false
      matrix:
        command: ${{ fromJSON((github.event_name == 'push' || github.event_name == 'pull_request') && '[".ci/run"]' || '[".ci/run --full", ".ci/explore"]') }}
    runs-on: ubuntu-latest
    timeout-minutes: ${{ matrix.command == '.ci/run' && 60 || 180 }} # without the cache, the peers are compiled first
    container:
      image: debian:bookworm # .ci/run installs Debian's packages, as root
      # Tests make network namespaces, and kill processes whose children init reaps. Their Docker Engines need the
      # host's cgroups: in cgroup v2, the container's own has processes, and so cannot pass controllers on.
      options: --privileged --init --cgroupns=host
      volumes:
        - /tmp # the Engines' overlay file systems cannot lie on that of the container
    steps:
      - name: Install what the checkout, the cache and .ci/run need
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends bzip2 ca-certificates git zstd
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          git config --global --add safe.directory "$GITHUB_WORKSPACE/.git" # some stages clone it
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # tests run released versions from the history
          persist-credentials: false
      - name: Restore the peers
        id: peers
        uses: actions/cache/restore@v4
        with:
          path: ~/.cache/pyconsul-compat
          key: >-
            peers-${{ hashFiles('compat/downloads.py', 'compat/fetch*', 'compat/real_consul/consul_release.py',
            'compat/**/*.go', 'compat/**/go.*', 'compat/**/requirements.txt', 'compat/real_consul/envoy.txt',
            'compat/**/package*.json') }}
      # .ci/fetch gets Python, Go, Node.js and several peers with it, and all else with apt, pip and npm.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - if: steps.peers.outputs.cache-hit != 'true'
        run: .ci/run --gate fetch
      - name: Save the peers before a test can fail
        if: steps.peers.outputs.cache-hit != 'true'
        uses: actions/cache/save@v4
        with:
          path: ~/.cache/pyconsul-compat
          key: ${{ steps.peers.outputs.cache-primary-key }}
      - run: ${{ matrix.command }}

  macos:
    name: The README's commands on macOS
    runs-on: macos-latest
    timeout-minutes: 40
    env:
      PIP_CONSTRAINT: ${{ github.workspace }}/.ci/constraints.txt
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # tests run released versions from the history
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
      - name: Start a server, and write and read a key
        run: |
          python3 dev.py ready
          python3 dev.py serve &
          trap 'kill $!; wait' EXIT
          curl -fsS --retry 60 --retry-delay 1 --retry-all-errors -X PUT -d hello http://127.0.0.1:8500/v1/kv/greeting
          test "$(.venv/bin/pyconsul kv get greeting)" = hello
      - run: python3 dev.py test

  windows:
    name: Clients, commands and the fixture on Windows
    runs-on: windows-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
      - run: python -m pip install --constraint .ci/constraints.txt . pytest
      - run: python -m pytest -ra # no agent runs here, so the checks that need a real one are skipped
        working-directory: compat/platforms/windows/checks
