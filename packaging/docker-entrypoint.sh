#!/usr/bin/dumb-init /bin/sh
set -e

# A derived image may add steps here. They run as the container's user, before the folders are prepared.

# A step only has to assign these variables. Those that are not set stay so.
export CONSUL_BIND CONSUL_BIND_INTERFACE CONSUL_CLIENT CONSUL_CLIENT_INTERFACE CONSUL_CONFIG_DIR CONSUL_DATA_DIR \
  CONSUL_LOCAL_CONFIG CONSUL_UID CONSUL_GID CONSUL_DISABLE_PERM_MGMT CONSUL_ALLOW_PRIVILEGED_PORTS

# This program completes the command, prepares the folders, gives up root, and runs the command.
set -- /usr/libexec/pyconsul-entry-point "$0" "$@"
exec "$@"
