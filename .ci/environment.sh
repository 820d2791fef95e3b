# What the scripts in this folder share. They source it in the root of the checkout.
# shellcheck shell=bash disable=SC2034

exploring=${PYCONSUL_CI_EXPLORE:-}
python_version=$(<.python-version)
constraints=$PWD/.ci/constraints.txt
outcomes=$PWD/.cache/outcomes     # which tests each stage has run since the last fetch
toolchains=$PWD/.cache/toolchains # Python, Go and Node.js, where the machine's own are too old

export CI=true PATH=$toolchains/python/bin:$toolchains/go/bin:$toolchains/node/bin:$PATH
export SOAK_SCALE=0.05 # the short form of the soak tests: tests/support/soak.py
unset PYTHONDONTWRITEBYTECODE
# These would change what is tested.
unset PYTEST_ADDOPTS PYCONSUL_TEST_IMAGE PYCONSUL_RECORD_BUDGETS PYCONSUL_ADD_LAYOUTS RECORD
unset SEEDS FIRST_SEED CRASH_EVERY NEMESIS_SECONDS NEMESIS_ACCESS
[ -n "$exploring" ] || unset TEST_SEED NEMESIS_SEED PYCONSUL_TEST_DOCKER_SUITE

# fail LINE...
fail() {
  printf '%s\n' "$@" >&2
  exit 1
}

# pinned COMMAND...: its pip installs the versions in constraints.txt, except for .ci/explore.
pinned() {
  if [ -n "$exploring" ]; then "$@"; else PIP_CONSTRAINT=$constraints PIP_BUILD_CONSTRAINT=$constraints "$@"; fi
}

# with_retries COMMAND...: for downloads. In a function, only the last command counts.
with_retries() {
  local delay
  for delay in 5 20; do
    "$@" && return
    echo "Trying again in $delay s: $*" >&2
    sleep "$delay"
  done
  "$@"
}

# conda_install FOLDER PACKAGE...
conda_install() {
  with_retries micromamba create --yes --quiet --override-channels --channel=conda-forge --root-prefix="$1.downloads" \
    --prefix="$1" "${@:2}"
}
