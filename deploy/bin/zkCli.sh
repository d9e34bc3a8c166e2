#!/usr/bin/env bash
# Replacement for ZooKeeper's zkCli.sh: runs `ringkeeper cli --zkcli`.

# shellcheck source=deploy/bin/zkEnv.sh
. "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/zkEnv.sh"

export_client_flags
exec "$RINGKEEPER" cli --zkcli "$@"
