#!/bin/sh
# redis.sh OPTION PORT:TRANSPORT:IDENTITY...: the option "full" occupies all connections.
set -eu
option=$1
shift
printf '%s\n' "$@" | while IFS=: read -r port transport identity; do
    set -- --port "$port"
    [ "$transport" = plain ] ||
        set -- --port 0 --tls-port "$port" --tls-auth-clients no \
            --tls-cert-file "$identity.crt" --tls-key-file "$identity.key"
    [ "$option" != full ] || set -- "$@" --maxclients 1
    redis-server --save '' --requirepass secret --unixsocket "/run/redis-$port" "$@" &
    if [ "$option" = full ]; then
        sleep 2
        redis-cli -s "/run/redis-$port" -a secret blpop nothing 900 &
    fi
done
