#!/bin/sh
# mariadb.sh OPTION PORT:TRANSPORT:IDENTITY...: the option "full" occupies all connections.
set -eu
option=$1
shift
printf '%s\n' "$@" | while IFS=: read -r port transport identity; do
    data=/run/mariadb-$port
    mkdir "$data.tmp"
    set -- --no-defaults --datadir="$data" --tmpdir="$data.tmp" --skip-name-resolve --innodb-log-file-size=8M
    mariadb-install-db "$@" --force --skip-test-db < /dev/null
    cat > "$data.sql" <<END
CREATE DATABASE shop;
GRANT SELECT ON *.* TO app IDENTIFIED BY 'secret';
GRANT SELECT ON *.* TO limited IDENTIFIED BY 'secret' WITH MAX_USER_CONNECTIONS -1;
END
    [ "$transport" = plain ] || set -- "$@" --ssl-cert="$PWD/$identity.crt" --ssl-key="$PWD/$identity.key"
    [ "$option" != full ] || set -- "$@" --max-connections=10
    mariadbd "$@" --user=root --port="$port" --socket="$data.socket" --init-file="$data.sql" &
    if [ "$option" = full ]; then
        sleep 3
        for _ in $(seq 11); do # The server admits one administrator above its limit.
            mariadb --no-defaults --socket="$data.socket" -e "SELECT SLEEP(900)" &
        done
    fi
done
