#!/bin/sh
# postgres.sh OPTION PORT:TRANSPORT:IDENTITY...: the option "full" occupies all connections.
set -eu
option=$1
shift
printf '%s\n' "$@" | while IFS=: read -r port transport identity; do
    export PGDATA="/run/postgres-$port"
    set -- setpriv --reuid nobody --regid nogroup --clear-groups env -C /
    "$@" initdb --no-sync --username postgres
    install -o nobody -m 600 "$identity.crt" "$PGDATA/server.crt"
    install -o nobody -m 600 "$identity.key" "$PGDATA/server.key"
    echo "host all all all scram-sha-256" >> "$PGDATA/pg_hba.conf"
    "$@" postgres --single postgres <<END
CREATE DATABASE shop
CREATE USER app PASSWORD 'secret'
CREATE USER limited PASSWORD 'secret' CONNECTION LIMIT 0
END
    set -- "$@" postgres -h 0.0.0.0 -p "$port" -k "$PGDATA" -c dynamic_shared_memory_type=mmap
    [ "$transport" = plain ] || set -- "$@" -c ssl=on
    [ "$option" != full ] || set -- "$@" -c max_connections=1 -c superuser_reserved_connections=0
    "$@" &
    if [ "$option" = full ]; then
        sleep 2
        psql -h "$PGDATA" -p "$port" -U postgres -c "SELECT pg_sleep(900)" &
    fi
done
