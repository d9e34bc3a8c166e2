#!/usr/bin/env bash
# Replacement for ZooKeeper's zkCli.sh: runs `ringkeeper cli --zkcli`.

# shellcheck source=deploy/bin/zkEnv.sh
. "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/zkEnv.sh"

# Prints the -Dzookeeper.* system properties from the JVM flags, in the format of a -client-configuration file.
properties() {
    for flag in ${CLIENT_JVMFLAGS:-} ${JVMFLAGS:-}; do
        case $flag in
        -Dzookeeper.*=*) flag=${flag//\\/\\\\} && echo "${flag#-D}" ;;
        esac
    done
}

case " $* " in
*" -client-configuration "*) ;;
*)
    if properties | grep -qix 'zookeeper\.client\.secure=true'; then
        exec 3< <(properties)
        set -- -client-configuration /dev/fd/3 "$@"
    fi
    ;;
esac
exec "$RINGKEEPER" cli --zkcli "$@"
