#!/usr/bin/env bash
# Chooses the server's directories from the mounted volumes, which may follow the layout of this image, the official
# ZooKeeper image or Bitnami's. Sourced by the entry point and by scripts that inspect a running server (`healthy`,
# `zkServer.sh`). The ringkeeper binary calls `places` too, so this file must not run it.

OWN=/var/lib/ringkeeper

# The image sets these defaults for third-party scripts. They do not mean that the user chose a data directory.
if [ "${ZOO_DATA_DIR:-}" = /data ]; then unset ZOO_DATA_DIR; fi
if [ "${ZOO_DATA_LOG_DIR:-}" = /datalog ]; then unset ZOO_DATA_LOG_DIR; fi

# Succeeds if the directory is on a volume, where files outlive the container. The directory need not exist.
on_volume() {
    local at
    at=$(realpath -m -- "$1")
    while [ "$at" != / ]; do
        if mountpoint -q -- "$at"; then return 0; fi
        at=$(dirname -- "$at")
    done
    return 1
}

# Succeeds if the user mounted a volume at $OWN. Otherwise Docker mounts an anonymous volume, named by 64 hex digits.
own_is_given() {
    local root point
    while read -r _ _ _ root point _; do
        if [ "$point" = "$OWN" ] && [ "$root" != / ] && ! [[ $root =~ /[0-9a-f]{64}(/_data)?$ ]]; then return 0; fi
    done </proc/self/mountinfo
    return 1
}

# Hidden files do not count: $OWN is also a home directory, where a shell leaves its history.
holds_files() {
    [ -n "$(find "$1" -mindepth 1 -maxdepth 1 ! -name lost+found ! -name '.*' -print -quit 2>/dev/null)" ]
}

holds_data() {
    [ -e "$1/owner" ] || [ -e "$1/epochs" ] || compgen -G "$1/snap.*" >/dev/null || compgen -G "$1/segment.*" >/dev/null
}

# Prints the effective value of a setting from $settings (the output of `ringkeeper config`), or nothing if it is not
# set.
setting() {
    # shellcheck disable=SC2154 # set by the caller
    sed -n "s/^$1   *\(.*[^ ]\)   *[^ ].*$/\1/p" <<<"$settings" | sed 's/^(none)$//; s/  *$//'
}

# Prints the path of the mounted configuration file, if there is one.
mounted_file() {
    local dir
    for dir in "${ZOO_CONF_DIR:-/conf}" /opt/bitnami/zookeeper/conf; do
        if [ -f "$dir/zoo.cfg" ]; then echo "$dir/zoo.cfg" && return; fi
    done
}

# Value of a setting in a configuration file.
in_file() {
    sed -n "s/^[[:space:]]*$2[[:space:]]*[=:[:space:]][[:space:]]*//p" "$1" 2>/dev/null | tail -n 1 | sed 's/[[:space:]]*$//'
}

# Succeeds if file $1 gives setting $2 the value $3, and no variable (value $4) overrides it. The server's messages name
# the source of a setting, which should be the file that the operator wrote.
is_in_file() {
    [ -n "$1" ] && [ -z "$4" ] && [ "$(in_file "$1" "$2")" = "$3" ]
}

# Sets RINGKEEPER_DATA_DIR, and RINGKEEPER_DATA_LOG_DIR if the transaction log has its own directory. The optional
# argument is the configuration file. The first candidate that is on a volume wins, even over the configuration, because
# files outside volumes are deleted with the container. If $OWN already holds data, it is never abandoned for an empty
# directory. A variable stays unset if the file already has its value. If the log's directory is not used because it is on
# no volume, `unmounted_log` names it.
places() {
    local dir log=${ZOO_DATA_LOG_DIR:-} named=${ZOO_DATA_DIR:-} confluent_log=''
    # Respect a RINGKEEPER_DATA_DIR that differs from the image's default.
    if [ "${RINGKEEPER_DATA_DIR:-$OWN}" != "$OWN" ]; then return; fi
    if [ -n "${1:-}" ]; then
        named=$(in_file "$1" dataDir)
        log=$(in_file "$1" dataLogDir)
    fi
    export RINGKEEPER_DATA_DIR=$OWN
    if ! holds_data "$OWN" && ! own_is_given; then
        # ZooKeeper's log must not go unnoticed if it is on the only volume.
        if [ -d /var/lib/zookeeper/log/version-2 ] || holds_data /var/lib/zookeeper/log; then confluent_log=/var/lib/zookeeper/log; fi
        for dir in "$named" /bitnami/zookeeper/data /var/lib/zookeeper/data /data /datalog "$confluent_log"; do
            if [ -n "$dir" ] && on_volume "$dir"; then
                # Other files in $OWN, such as a myid or a backup, count unless the volume has the server's data.
                if holds_files "$OWN" && ! holds_data "$dir"; then break; fi
                RINGKEEPER_DATA_DIR=$dir
                # Without a configuration file, use the default transaction log directory of ZooKeeper's images.
                if [ -z "${1:-}" ]; then
                    case $dir in /var/lib/zookeeper/*) log=${log:-/var/lib/zookeeper/log} ;; *) log=${log:-/datalog} ;; esac
                fi
                break
            fi
        done
    fi
    if [ -n "$log" ] && [ -z "${RINGKEEPER_DATA_LOG_DIR:-}" ]; then
        # shellcheck disable=SC2034 # read by the entry point
        if ! on_volume "$log" && ! holds_files "$log"; then unmounted_log=$log log=$RINGKEEPER_DATA_DIR; fi
        export RINGKEEPER_DATA_LOG_DIR=$log
        if is_in_file "${1:-}" dataLogDir "$log" "${ZOO_DATA_LOG_DIR:-}"; then unset RINGKEEPER_DATA_LOG_DIR; fi
    fi
    if is_in_file "${1:-}" dataDir "$RINGKEEPER_DATA_DIR" "${ZOO_DATA_DIR:-}"; then unset RINGKEEPER_DATA_DIR; fi
}

# Translate Confluent's ZOOKEEPER_* variables only if one of these ports is set, as Confluent's image requires. Client
# applications also use ZOOKEEPER_* variables, but not these two.
case ${ZOOKEEPER_CLIENT_PORT:-${ZOOKEEPER_SECURE_CLIENT_PORT:-}} in
'' | *[!0-9]*) ;;
*)
    for variable in "${!ZOOKEEPER_@}"; do
        [ -n "${!variable}" ] || continue
        name=${variable#ZOOKEEPER_}
        name=${name/KEYSTORE/KEY_STORE}
        name=${name/TRUSTSTORE/TRUST_STORE}
        case $name in
        DATA | GROUPS | WEIGHTS | *LOG4J*) continue ;;
        SERVER_ID) name=ZOO_MY_ID ;;
        SERVERS) name=ZOO_SERVERS ;;
        JUTE_MAX_BUFFER) name=RINGKEEPER_JUTE_MAXBUFFER ;;
        *) name=RINGKEEPER_$name ;;
        esac
        if [ -z "${!name:-}" ]; then export "$name=${!variable}" IMAGE_TRANSLATED="${IMAGE_TRANSLATED:-} $name"; fi
    done
    ;;
esac
