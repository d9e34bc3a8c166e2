#!/usr/bin/env bash
# Queries the admin servers of the pods. Unlike the client port, that needs no certificate and no password, so it also
# works when the running revision has other security settings than the job's.
#
# ADMINS lists HOST:PORT of each pod of the job's revision. PODS is a pattern for the quorum address of any pod.

# Prints the response to a GET request for path $2 at HOST:PORT $1. Fails unless its status is 200.
get() {
    local response
    # shellcheck disable=SC2016
    response=$(timeout 3 bash -c 'exec 3<>"/dev/tcp/${0%:*}/${0##*:}" && printf "GET %s HTTP/1.0\r\n\r\n" "$1" >&3 && cat <&3' \
        "$1" "$2" 2>/dev/null)
    [[ $response == HTTP/1.?" 200 "* ]] && echo "$response"
}

# Prints the IDs of the voters that are pods of this release, on one line. Fails if no server has a leader.
pod_voters() {
    local admin view voter ids=()
    for admin in $ADMINS; do
        view=$(get "$admin" "$COMMANDS/voting_view") && [[ $view == *'"current_config"'* ]] || continue
        for voter in $(tr -d ' \r\n' <<<"${view//\*/}" | tr '}[]' '\n__'); do
            [[ $voter =~ \"server_addresses\":_\"([^\"]*) ]] || continue
            # shellcheck disable=SC2053
            if [[ ${BASH_REMATCH[1]} == $PODS && $voter =~ \"([0-9]+)\":\{ ]]; then ids+=("${BASH_REMATCH[1]}"); fi
        done
        printf '%s\n' "${ids[@]}" | sort -n | xargs
        return
    done
    return 1
}
