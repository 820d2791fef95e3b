"""The shell scripts that dpkg and rpm run. They work with systemd 215, with a masked unit, and without systemd.

A service that does not start or stop is no reason to leave a package half installed: systemctl says why.
"""

from __future__ import annotations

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
# consul.service may be Consul itself, which is left alone.
consul_is_ours() {
  has_systemd && pid=$(systemctl show --property=MainPID consul.service) || return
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
reload_units
# A new version; nothing is started that did not run.
invoke try-restart pyconsul.service
if consul_is_ours; then invoke try-restart consul.service; fi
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
if consul_is_ours; then invoke stop consul.service; fi
""",
)
