# All stages are in .ci/run, which also runs on any machine with Debian 12: docs/design/ci.md.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    container:
      image: debian:bookworm # .ci/run installs Debian's packages, as root
      # Tests make network namespaces and run Docker Engines. They also kill processes, whose children init reaps.
      options: --privileged --init
    steps:
      - name: Install what the checkout and .ci/run need
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends bzip2 ca-certificates git python3
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # tests run released versions from the history
          persist-credentials: false
      # .ci/fetch gets Go, Node.js and several peers with it, and all else with apt, pip and npm.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run
