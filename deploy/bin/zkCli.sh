#!/usr/bin/env bash
# Replacement for ZooKeeper's zkCli.sh: runs `ringkeeper cli --zkcli`.

# shellcheck source=deploy/bin/zkEnv.sh
. "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/zkEnv.sh"

# Prints the value of the variable $1, or the content of the file that $1_FILE names, without final line breaks.
variable() {
    local file=$1_FILE value=${!1:-}
    if [ -n "${!file:-}" ]; then value=$(cat -- "${!file}"); fi
    printf %s "${value%"${value##*[!$'\r\n']}"}"
}

# Prints a variable as a JAAS string. JAAS has no escape for ${name}, so a system property supplies the dollar sign.
jaas_string() {
    # shellcheck disable=SC2016 # for the JAAS parser
    printf '"%s"' "$(variable "$1" | LC_ALL=C sed -z 's/[\\"]/\\&/g; s/\n/\\n/g; s/\r/\\r/g; s/\$/${dollar}/g')"
}

export_client_flags
# As in Bitnami's image, authenticate as ZOO_CLIENT_USER, unless a JVM option names a JAAS file. --login and
# RINGKEEPER_LOGIN override that option anyway. The pipe keeps the password off the disk and the command line.
if [ -n "${ZOO_CLIENT_USER:-}${ZOO_CLIENT_USER_FILE:-}" ] && [[ $(variable ZOO_ENABLE_AUTH) =~ ^([Yy][Ee][Ss]|[Tt][Rr][Uu][Ee]|1)$ ]] &&
    [[ "$CLIENT_JVMFLAGS ${JAVA_TOOL_OPTIONS:-} ${JDK_JAVA_OPTIONS:-} ${_JAVA_OPTIONS:-}" != *-Djava.security.auth.login.config=* ]]; then
    exec {jaas}< <(printf 'Client { org.apache.zookeeper.server.auth.DigestLoginModule required username=%s password=%s; };\n' \
        "$(jaas_string ZOO_CLIENT_USER)" "$(jaas_string ZOO_CLIENT_PASSWORD)")
    CLIENT_JVMFLAGS+=" -Djava.security.auth.login.config=/dev/fd/$jaas -Ddollar=\$"
fi
exec "$RINGKEEPER" cli --zkcli "$@"
