#!/bin/sh
# pyconsul in one file: this script, a Python, and an archive behind it. Made by `python3 dev.py bundle`.
{ set +aeuvx; } 2>&- # bash takes them from the environment, and would print it
unset IFS

has_it() { [ -e "$1/NAME/complete" ] && [ -x "$1/NAME/bin/python" ]; } # a mount may forbid programs by now
is_own() { [ -O "$1" ] && [ ! -L "$1" ]; } # nobody else can change it
take() { if has_it "$1"; then printf %s "$1"; exit; fi; }
part() { tail -c "+$1" "$0" 2>/dev/null | head -c "$2"; }
unpack() (
  umask 022
  new=$(mktemp -d "$1/new.XXXXXX") || exit
  trap 'rm -rf "$new"' EXIT
  trap 'exit 1' HUP INT TERM
  mkdir -p "$new/bin" "$new/LIBRARY/lib-dynload" && : >"$new/LIBRARY/os.pyc" || exit
PARTS
  chmod 1755 "$new/bin/python" || exit
  env -i LD_ORIGIN_PATH="$new/bin" "$new/bin/python" -I -S "$new/unpack.py" "$0" OFFSET "$new" "$1/NAME"
)
# Prints the folder that has the program. For a subshell.
find_place() {
  PATH=/usr/bin:/bin:$PATH
  # What sudo has left from somebody else is no place for programs that this user runs.
  cache=$XDG_CACHE_HOME
  if [ -z "$cache" ] && [ -O "$HOME" ]; then cache=$HOME/.cache; fi
  if [ -e "$cache" ] && [ ! -O "$cache" ]; then cache=; fi
  [ -z "$cache" ] || take "$cache/pyconsul"
  user=$(id -u)
  set -- "${TMPDIR:-/tmp}/pyconsul-$user" "/var/tmp/pyconsul-$user" "/dev/shm/pyconsul-$user"
  for place; do
    if is_own "$place"; then take "$place"; fi
  done

  # The first start: unpacks everything where there is room, and leave to write and to run programs.
  if [ "$(wc -c <"$0")" -ne LENGTH ]; then echo "$0 is not complete: copy it again" >&2; exit 1; fi
  why=
  for place in /var/cache/pyconsul ${cache:+"$cache/pyconsul"} "$@"; do
    problem=$(umask 022 && mkdir -p "$place" 2>&1)
    if is_own "$place"; then
      problem=$(unpack "$place" 2>&1)
      take "$place"
    fi
    why="$why
$problem"
  done
  echo "pyconsul finds no place where it can unpack and run its SIZE MB:$why" >&2
  exit 1
}
pyconsul_place=/var/cache/pyconsul # root's, for all
has_it "$pyconsul_place" || pyconsul_place=$(find_place) || exit
# Without /proc, the loader cannot tell where Python is, and so where its libraries are.
[ -e /proc/self/exe ] || export LD_ORIGIN_PATH="$pyconsul_place/NAME/bin"

# A shell drops, adds and changes variables, so the program gets a copy of the caller's (own_process.py).
# Linux takes 128 kB in a variable, and 2 MB in all.
pyconsul_parts=
if { pyconsul_copy=$(PATH=/usr/bin:/bin:$PATH base64 -w 65536); } 2>&- </proc/self/environ &&
  [ ${#pyconsul_copy} -le 800000 ]; then
  pyconsul_parts=0
  for pyconsul_part in $pyconsul_copy; do
    export "PYCONSUL_ENVIRON_$pyconsul_parts=$pyconsul_part"
    pyconsul_parts=$((pyconsul_parts + 1))
  done
fi
exec "$pyconsul_place/NAME/bin/python" -I -S -X "pyconsul=$0" -X "pyconsul_environ=$pyconsul_parts" \
  "$pyconsul_place/NAME/main.py" "$@"
