"""The shell scripts that dpkg and rpm run. They work with systemd 215, with a masked unit, and without systemd.

A service that does not start or stop is no reason to leave a package half installed: systemctl says why.
"""

from typing import NamedTuple

FUNCTIONS = """\
has_systemd() { [ -d /run/systemd/system ]; }
reload_units() { ! has_systemd || systemctl daemon-reload || true; }
# ACTION UNIT, unless the administrator's policy-rc.d forbids it.
invoke() {
  has_systemd || return 0
  if command -v deb-systemd-invoke >/dev/null; then
    deb-systemd-invoke "$1" "$2" || true
  elif [ ! -x /usr/sbin/policy-rc.d ] || /usr/sbin/policy-rc.d "$2" "$1" || [ $? != 101 ]; then
    systemctl "$1" "$2" || true
  fi
}
# Whether this unit runs the package's program, and not Consul or another installation.
is_ours() {
  has_systemd && pid=$(systemctl show --property=MainPID "$1") || return
  case $(readlink "/proc/${pid#*=}/exe") in /usr/lib/pyconsul/*) ;; *) return 1 ;; esac
}
"""

AFTER_REMOVAL = "reload_units\n"


class Scripts(NamedTuple):
    """Both need ``FUNCTIONS``. An update runs only the first."""

    after_installation: str
    before_removal: str


PYCONSUL = Scripts(
    """\
add_user() (
  export SYSTEMD_NSS_DYNAMIC_BYPASS=1 # hides the dynamic user of a running service
  if getent passwd pyconsul >/dev/null; then return; fi
  set -- --system --shell /bin/false pyconsul
  if getent group pyconsul >/dev/null; then useradd --gid pyconsul "$@"; return; fi
  # It takes over the dynamic user's number, and so all files that were given to that one, such as keys.
  # Where the data does not show the number, it is the one that systemd derives from the name.
  if number=$(stat -Lc %u /var/lib/private/pyconsul 2>/dev/null); then
    [ "$number" -ge 61184 ] && [ "$number" -le 65519 ] || number=64032
    if ! getent passwd $number >/dev/null && ! getent group $number >/dev/null; then
      set -- --uid $number -K SYS_UID_MAX=$number -K SYS_GID_MAX=$number "$@"
    fi
  fi
  useradd --user-group "$@"
)
add_user || echo "The user pyconsul was not created. systemd 232 and later run the service as a dynamic user." >&2
reload_units
# A new version; nothing is started that did not run.
invoke try-restart pyconsul.service
for unit in consul.service pyconsul-docker-network.service; do
  if is_ours $unit; then invoke try-restart $unit; fi
done
""",
    """\
invoke stop pyconsul.service
if command -v systemctl >/dev/null; then systemctl --no-reload disable pyconsul.service || true; fi
""",
)

AS_CONSUL = Scripts(
    """\
# Removing Consul's package may have removed its user and group. They get their numbers back, and so their files.
unused() { n=$(stat -c "$2" /opt/consul 2>/dev/null) && ! getent "$1" "$n" >/dev/null && echo "$3=$n"; }
getent group consul >/dev/null || groupadd --system $(unused group %g --gid) consul
getent passwd consul >/dev/null || useradd --system $(unused passwd %u --uid) --gid consul --shell /bin/false consul
for folder in /etc/consul.d /opt/consul; do
  [ -e $folder ] || install -d -m 750 -o consul -g consul $folder
done
# rpm has renamed those of Consul's files that were edited, and deleted the others.
for file in /etc/consul.d/consul.hcl /etc/consul.d/consul.env; do
  if [ -e $file.rpmsave ] && [ ! -e $file ]; then mv $file.rpmsave $file; fi
done
if [ ! -e /etc/consul.d/consul.hcl ] && ! grep -qs data_dir /etc/consul.d/*.hcl /etc/consul.d/*.json; then
  (umask 022 && echo 'data_dir = "/opt/consul"' >/etc/consul.d/consul.hcl)
fi
reload_units
""",
    """\
# It stays enabled, for Consul's package if that comes back.
if is_ours consul.service; then invoke stop consul.service; fi
""",
)
