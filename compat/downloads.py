"""Everything that the tests here download or compile. Each function does that once, and returns where the result is.

``python -m compat.downloads`` gets all that CI needs, so that its tests can run without a network. It fails unless
all of them are there. With ``--older-consuls``, it also gets the versions of Consul that only ``.ci/explore`` runs.
"""

import argparse
import datetime
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from unittest import SkipTest

from compat import fetching
from compat.fetching import QUICK_BUILD, BuildError
from compat.real_consul import consul_release
from tests.releases.released import RELEASES
from tests.support import packages

HERE = Path(__file__).parent
CLIENTS = HERE / "clients"
PLATFORMS = HERE / "platforms"
GO_TESTS = ("test", "-c", "-vet=off")
KUBERNETES = "1.34.3"

COMPOSE = "5.5.1"
OLDER_COMPOSE = "2.40.1"
ENGINES = {
    "old": ("bullseye", "docker.io=20.10.5+dfsg1-1+deb11u2"),  # the last one of Debian with the Consul backend
    "ordinary": ("bookworm", "docker.io"),
    "current": (os.environ.get("PYCONSUL_TEST_DOCKER_SUITE") or "trixie", "docker.io", "docker-cli", "docker-compose"),
}
"""Docker Engines of three ages: Debian's release, and its packages."""
BOOTED_SUITES = ("bookworm", "trixie")
"""They have systemd 252 and 257. Only the latter maps the owner of a dynamic user's data."""
SMALL_DEBIAN = (
    *("base-passwd", "coreutils", "dash", "passwd", "libacl1", "libattr1", "libaudit1", "libbz2-1.0", "libc6"),
    *("libcap-ng0", "libpcre2-8-0", "libselinux1", "libsemanage2", "libsepol2", "login"),
)


def docker_engine(age: str) -> Path:
    suite, *names = ENGINES[age]
    # Debian unstable changes daily. A run that passes midnight keeps the day on which it began.
    day = os.environ.get("PYCONSUL_TEST_DAY") or str(datetime.date.today())
    return fetching.debian_packages(suite, "usr/sbin/dockerd", *names, as_of=day if suite == "sid" else "")


def current_compose() -> Path:
    """Debian's is too old to notice that the declaration of a network has changed."""
    return fetching.conda_package(f"docker-compose={COMPOSE}") / "bin/docker-compose"


def older_compose() -> Path:
    """Notices a changed declaration too, but does not reconnect its services to a network that has come back."""
    return fetching.conda_package(f"docker-compose={OLDER_COMPOSE}") / "bin/docker-compose"


def small_debian() -> Path:
    """Some of the packages of the image ``debian:12-slim``, which only a registry has."""
    return fetching.debian_packages("bookworm", "bin/true", *SMALL_DEBIAN)


def debian_with_systemd(suite: str) -> Path:
    return fetching.debian_system(suite, "systemd", "systemd-sysv", "dbus", "libnss-systemd", "openssh-server")


def debian_kernel() -> Path:
    """A folder with the files of Debian 12's current kernel package: ``boot/vmlinuz-*`` and the modules."""
    return fetching.debian_packages("bookworm", "true", "?reverse-depends(?exact-name(linux-image-amd64))")


def released_deb() -> Path:
    """A folder with the Debian package of the last release, built by that release's own scripts."""
    script = """git -c 'safe.directory=*' -C "$1" archive "$2" | tar -x --one-top-level=source
        PYTHONPATH=$PWD/source "$3" source/packaging/deb.py deb; rm -r source"""
    command = ["sh", "-ec", script, "sh", str(HERE.parent), RELEASES[-1].name, sys.executable]
    return fetching.cached("deb", [RELEASES[-1].name], lambda folder: fetching.download(folder, *command)) / "deb"


def nginx() -> Path:
    return fetching.debian_packages("bookworm", "true", "nginx") / "usr/sbin/nginx"  # it has no --version to try


def traefik() -> Path:
    return fetching.conda_package("traefik=3.7.1") / "bin/traefik"


def cni_plugins() -> Path:
    return fetching.debian_packages("bookworm", "usr/lib/cni/bridge", "containernetworking-plugins") / "usr/lib/cni"


def kube_apiserver() -> Path:
    """The other programs of a Kubernetes node are beside it."""
    return fetching.conda_package(f"kubernetes-server={KUBERNETES}") / "bin/kube-apiserver"


def kubectl() -> Path:
    return fetching.conda_package(f"kubernetes-client={KUBERNETES}") / "bin/kubectl"


def etcd() -> Path:
    return fetching.conda_package("etcd=3.4.16") / "bin/etcd"


def seaweedfs() -> Path:
    return fetching.conda_package("seaweedfs=4.18") / "bin/weed"


def strict_node() -> Path:
    """Node.js with c-ares 1.34.8 or later, which rejects compressed SRV targets."""
    return fetching.conda_package("nodejs=26.10.0") / "bin/node"


def go_resolver() -> Path:
    return fetching.go_program("go-resolver", CLIENTS / "resolvers", "build", *QUICK_BUILD)


def old_go_resolver() -> Path:
    """Built with Go 1.19, which rejects compressed SRV targets."""
    source = CLIENTS / "resolvers/lookup.go"

    def build(folder: Path) -> None:
        root = fetching.debian_packages("bookworm", "true", "golang-1.19-go", "golang-1.19-src") / "usr/lib/go-1.19"
        environment = {"GOROOT": str(root), "GOCACHE": str(folder / "cache"), "HOME": str(folder), "CGO_ENABLED": "0"}
        subprocess.run([root / "bin/go", "build", source], cwd=folder, env=environment, check=True)

    return fetching.cached("old-go-resolver", [source], build) / "lookup"


def envoy() -> Path:
    return fetching.python_packages("envoy", HERE / "real_consul/envoy.txt") / "envoy/_bin/envoy"


def py_consul() -> Path:
    return fetching.python_packages("py_consul", CLIENTS / "py_consul/requirements.txt")


def python_consul2() -> Path:
    return fetching.python_packages("python_consul2", CLIENTS / "python_consul2/requirements.txt")


def python_servers() -> Path:
    """gunicorn, uvicorn with Starlette, uWSGI, eventlet and gevent."""
    return fetching.python_packages("python_servers", PLATFORMS / "python_servers/requirements.txt")


def windows_python() -> Path:
    """CPython for Windows, with pytest and pyconsul's dependencies."""
    python = "3.14"  # Once conda-forge has 3.15 for Windows, platforms/windows/lazy_imports.py can go.
    requirements, constraints = PLATFORMS / "windows/requirements.txt", HERE.parent / ".ci/constraints.txt"

    def install(folder: Path) -> None:
        fetching.conda_install(folder, "--platform=win-64", f"python={python}")
        pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--no-compile", "--only-binary=:all:"]
        pip += ["--platform=win_amd64", f"--python-version={python}", "--target=files/Lib/site-packages"]
        fetching.download(folder, *pip, f"--requirement={requirements}", f"--constraint={constraints}")
        (folder / "files/DLLs/_wmi.pyd").unlink()  # with it, the module platform crashes Wine 8

    return fetching.cached("windows-python", [python, requirements, constraints], install) / "files/python.exe"


def npm_consul() -> Path:
    return fetching.npm_packages(CLIENTS / "npm_consul")


def go_client_tests() -> list[Path]:
    """The official client's own tests: a program for each of its packages."""
    return [
        fetching.go_program(
            f"{Path(name).name}.test", CLIENTS / "go_api", *GO_TESTS, *QUICK_BUILD, f"{consul_release.MODULE}/{name}"
        )
        for name in ("api", "api/watch")
    ]


def libkv_tests() -> Path:
    return fetching.go_program("libkv.test", CLIENTS / "libkv", *GO_TESTS, *QUICK_BUILD)


def testcontainers_tests() -> Path:
    # Unoptimized code builds faster. The standard library is left as other builds have cached it.
    unoptimized = [f"-gcflags={host}/...=-N -l" for host in ("github.com", "go.opentelemetry.io", "golang.org")]
    module = PLATFORMS / "docker_engine/testcontainers"
    return fetching.go_program("testcontainers.test", module, *GO_TESTS, *QUICK_BUILD, *unoptimized)


def go_sockaddr() -> Path:
    return fetching.go_program("go-sockaddr", CLIENTS / "go_sockaddr", "build", *QUICK_BUILD)


def prometheus_discovery() -> Path:
    return fetching.go_program("prometheus-discovery", CLIENTS / "programs/prometheus_discovery", "build", *QUICK_BUILD)


def consul_template() -> Path:
    source = fetching.go_source("github.com/hashicorp/consul-template@v0.37.4")
    return fetching.go_program("consul-template", source, "build", *QUICK_BUILD)


def terraform() -> Path:
    return fetching.conda_package("terraform=1.5.7") / "bin/terraform"


def fleet_player(quick: bool = True) -> Path:
    """The program that plays Consul's client agents, with the module versions of the tests' Consul.

    ``quick``: it also shares that Consul's compiled packages, and is too slow for benchmarks.
    """
    sources = [*sorted(HERE.glob("bench/fleet/consul_agents/*.go")), *sorted(HERE.glob("real_consul/go.*"))]
    flags = QUICK_BUILD if quick else ()

    def build(folder: Path) -> None:
        for source in sources:
            shutil.copy(source, folder)
        subprocess.run([fetching.tool("go"), "mod", "edit", "-go=1.27"], cwd=folder, check=True)
        fetching.go_build(folder, folder / "player", "build", "-mod=mod", *flags)

    return fetching.cached("fleet", [*sources, *flags], build) / "player"


Jobs = Mapping[str, Callable[[], object]]


def _by_name(*functions: Callable[[], object]) -> Jobs:
    return {function.__name__: function for function in functions}


GO_BUILDS: Jobs = {
    **_by_name(go_sockaddr, libkv_tests, go_client_tests, prometheus_discovery, testcontainers_tests, consul_template),
    "Consul": consul_release.program,
    **_by_name(fleet_player, go_resolver, old_go_resolver),
}
"""They run one after another: each uses all cores, and the packages that earlier ones have compiled."""
OTHERS: Jobs = {
    **{f"the {age} Docker Engine": partial(docker_engine, age) for age in ENGINES},
    **_by_name(small_debian, nginx, kube_apiserver, etcd, seaweedfs, envoy),
    **_by_name(py_consul, python_consul2, python_servers, npm_consul, strict_node),
}
PACKAGES: Jobs = {f"pyconsul's {name}": partial(packages.built, name) for name in packages.SCRIPTS}
"""Each change of a source outdates them."""
ONLY_FOR_THE_FULL_SUITE: Jobs = {
    **PACKAGES,
    **{f"Debian {suite} with systemd": partial(debian_with_systemd, suite) for suite in BOOTED_SUITES},
    **_by_name(debian_kernel, released_deb, windows_python),
    **_by_name(current_compose, older_compose, cni_plugins, kubectl, terraform, traefik),
}

RETRY_DELAYS_SECONDS = (5.0, 20.0)


def get(name: str, job: Callable[[], object]) -> bool:
    """Runs the job, again if a download fails. Prints how it went, and returns whether it has succeeded."""
    began = time.monotonic()
    for delay in (0.0, *RETRY_DELAYS_SECONDS):
        time.sleep(delay)
        try:
            job()
        except SkipTest as reason:
            print(f"{name}: {reason}", flush=True)
        except (BuildError, packages.PackagingError) as error:
            print(f"{name}: {error}", flush=True)
            return False
        else:
            print(f"{time.monotonic() - began:5.0f} s  {name}", flush=True)
            return True
    return False


def get_all(in_turn: Jobs, at_once: Jobs) -> list[str]:
    """Runs all jobs, and returns the names of those that have failed."""
    with ThreadPoolExecutor(1) as one, ThreadPoolExecutor(3) as several:
        results = {name: one.submit(get, name, job) for name, job in in_turn.items()}
        results |= {name: several.submit(get, name, job) for name, job in at_once.items()}
    return [name for name, result in results.items() if not result.result()]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--older-consuls", action="store_true")
    parser.add_argument("--gate", action="store_true", help="get only what the gate needs")
    options = parser.parse_args()
    full = {} if options.gate else ONLY_FOR_THE_FULL_SUITE
    in_this_run = () if options.gate else consul_release.OLD_IN_CI
    versions = consul_release.OLD if options.older_consuls else in_this_run
    consuls = {f"Consul {version}": consul_release.OLD[version] for version in versions}
    if failed := get_all(GO_BUILDS, {**full, **OTHERS, **consuls}):
        sys.exit(f"Could not be downloaded or built: {', '.join(failed)}")


if __name__ == "__main__":
    main()
