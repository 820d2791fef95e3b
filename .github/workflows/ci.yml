# All stages are in .ci/run, which also runs on any Debian machine: docs/design/testing.md.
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
          apt-get install -y -qq --no-install-recommends ca-certificates git procps python3 python3-venv xz-utils
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # tests run released versions from the history
          persist-credentials: false
      - run: .ci/run
