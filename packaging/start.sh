#!/bin/sh
# pyconsul in one file: this script, a Python, and an archive behind it. Made by `python3 dev.py bundle`.
start() {
  folder=$1/NAME
  shift
  [ -e "$folder/complete" ] && [ -x "$folder/bin/python" ] || return 0 # a mount may forbid programs by now
  exec "$folder/bin/python" -I -S -X "pyconsul=$0" "$folder/main.py" "$@"
}
start /var/cache/pyconsul "$@" # root's, for all
# What sudo has left from somebody else is no place for programs that this user runs.
cache=${XDG_CACHE_HOME:-}
if [ -z "$cache" ] && [ -O "${HOME:-}" ]; then cache=$HOME/.cache; fi
if [ -e "$cache" ] && [ ! -O "$cache" ]; then cache=; fi
[ -z "$cache" ] || start "$cache/pyconsul" "$@"
user=$(id -u)
is_own() { [ -O "$1" ] && [ ! -L "$1" ]; } # nobody else can change it
for place in "${TMPDIR:-/tmp}" /var/tmp /dev/shm; do
  if is_own "$place/pyconsul-$user"; then start "$place/pyconsul-$user" "$@"; fi
done

# The first start: unpacks everything where there is room, and leave to write and to run programs.
part() { tail -c "+$1" "$0" 2>/dev/null | head -c "$2"; }
unpack() (
  umask 022
  new=$(mktemp -d "$1/new.XXXXXX") || exit
  trap 'rm -rf "$new"' EXIT
  trap 'exit 1' HUP INT TERM
  mkdir -p "$new/bin" "$new/LIBRARY/lib-dynload" && : >"$new/LIBRARY/os.pyc" || exit
PARTS
  chmod 1755 "$new/bin/python" || exit
  env -i "$new/bin/python" -I -S "$new/unpack.py" "$0" OFFSET "$new" "$1/NAME"
)
if [ "$(wc -c <"$0")" -ne LENGTH ]; then echo "$0 is not complete: copy it again" >&2; exit 1; fi
why=
for place in /var/cache/pyconsul ${cache:+"$cache/pyconsul"} \
  "${TMPDIR:-/tmp}/pyconsul-$user" "/var/tmp/pyconsul-$user" "/dev/shm/pyconsul-$user"; do
  problem=$(umask 022 && mkdir -p "$place" 2>&1)
  if is_own "$place"; then
    problem=$(unpack "$place" 2>&1)
    start "$place" "$@"
  fi
  why="$why
$problem"
done
echo "pyconsul finds no place where it can unpack and run its SIZE MB:$why" >&2
exit 1
