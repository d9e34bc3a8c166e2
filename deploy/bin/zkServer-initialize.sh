#!/usr/bin/env bash
# Allows a server to start with empty data directories. Replaces ZooKeeper's script of the same name, and takes the same
# options. With --force, existing data is moved to a subdirectory; it is never deleted.

usage() {
    echo "Usage: $0 [--force] [--myid=ID] [--configfile=FILE]" >&2
}

force='' id='' chosen=''
while [ $# -gt 0 ]; do
    case $1 in
    --force) force=yes ;;
    --myid | --configfile)
        if [ $# -lt 2 ]; then usage && exit 1; fi
        if [ "$1" = --myid ]; then id=$2; else chosen=$2; fi
        shift
        ;;
    --myid=*) id=${1#*=} ;;
    --configfile=*) chosen=${1#*=} ;;
    --help) usage && exit 0 ;;
    *) usage && exit 1 ;;
    esac
    shift
done
set --

# shellcheck source=deploy/bin/zkEnv.sh
. "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/zkEnv.sh"

ZOOCFG=${chosen:-$ZOOCFG}
if [ ! -e "$ZOOCFG" ]; then
    echo "Unable to find config file at $ZOOCFG" >&2
    exit 1
fi
settings=$("$RINGKEEPER" config "$ZOOCFG") || exit 1
setting() {
    sed -n "s/^$1   *\(.*[^ ]\)   *[^ ].*$/\1/p" <<<"$settings" | sed 's/^(none)$//; s/  *$//'
}
data=$(setting dataDir)
log=$(setting dataLogDir)

for dir in "$data" "${log:-$data}"; do
    mkdir -p "$dir" || exit 1
    # myid does not count as existing data, nor do the files that a server writes at startup before it has data.
    found=$(find "$dir" -mindepth 1 -maxdepth 1 \( -name 'segment.*' -o -name 'snap.*' -o -name 'epochs*' -o -name version-2 \) -print -quit)
    if [ -z "$found" ]; then continue; fi
    if [ -z "$force" ]; then
        echo "$dir already contains server data ($found); use --force to move it to a subdirectory" >&2
        exit 1
    fi
    aside=$dir/before-initialize.$(date +%Y%m%dT%H%M%S)
    mkdir "$aside" || exit 1
    find "$dir" -mindepth 1 -maxdepth 1 ! -name myid ! -name 'before-initialize.*' -exec mv -t "$aside" -- {} + || exit 1
    echo "moved the contents of $dir to $aside"
done
if [ -n "$id" ]; then echo "$id" >"$data/myid" || exit 1; fi
touch "$data/initialize" && echo "initialized $(realpath -s -- "$data")"
