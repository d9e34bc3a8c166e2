#!/usr/bin/env bash
# Sourced by the other scripts in this directory to locate the binary, its configuration and its logs. It uses the
# variables of ZooKeeper's zkEnv.sh, which can be set in the environment, in zookeeper-env.sh or in java.env. Options
# for the JVM itself have no effect.

here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")

first_of() {
    for place in "$@"; do
        if [ -e "$place" ]; then echo "$place" && return; fi
    done
    echo "$1"
}

# Passes the flags of a Java client on, also those that the files below set without `export`.
export_client_flags() {
    local jaas=-Djava.security.auth.login.config= common=${JVMFLAGS:-}
    # JVMFLAGS has precedence, but the JAAS file there is often the server's.
    if [[ ${CLIENT_JVMFLAGS:-} = *"$jaas"* ]]; then common=${common//$jaas/-Dunused=}; fi
    export CLIENT_JVMFLAGS="${CLIENT_JVMFLAGS:-} $common"
}

if [ "${1:-}" = --config ] && [ $# -gt 1 ]; then
    ZOOCFGDIR=$2
    shift 2
fi
# In a container, the paths depend on which volumes are mounted.
if [ -r /usr/share/ringkeeper/places.sh ]; then
    # shellcheck source=deploy/container/places.sh
    . /usr/share/ringkeeper/places.sh
    if [ -n "$(mounted_file)" ]; then ZOOCFGDIR=${ZOOCFGDIR:-$(dirname "$(mounted_file)")}; fi
fi
ZOOCFGDIR=${ZOOCFGDIR:-$(dirname "$(first_of "$here/../conf/zoo.cfg" /etc/ringkeeper/zoo.cfg /etc/zookeeper/conf/zoo.cfg)")}
for file in zookeeper-env.sh java.env; do
    # shellcheck source=/dev/null
    if [ -f "$ZOOCFGDIR/$file" ]; then . "$ZOOCFGDIR/$file"; fi
done
case ${ZOOCFG:=zoo.cfg} in
*/*) ;;
*) ZOOCFG=$ZOOCFGDIR/$ZOOCFG ;;
esac
if [ -z "${ZOO_LOG_DIR:-}" ]; then
    if [ -d "$here/../conf" ]; then ZOO_LOG_DIR=$here/../logs; else ZOO_LOG_DIR=/var/log/ringkeeper; fi
fi

RINGKEEPER=${RINGKEEPER:-$(command -v "$here/ringkeeper" || command -v ringkeeper)}
if [ -z "$RINGKEEPER" ]; then
    echo "ringkeeper not found in PATH or in $here; set RINGKEEPER to the path of the binary" >&2
    exit 1
fi
