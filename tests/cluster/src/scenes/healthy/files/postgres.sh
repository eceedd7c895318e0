# Creates a database that all pods may use without a password, and serves it.
set -e
export PGDATA=/tmp/data
cd /usr/lib/postgresql/*/bin
./initdb --no-sync --auth=trust
echo 'host all all all trust' >>"$PGDATA/pg_hba.conf"
exec ./postgres -c listen_addresses='*' -c unix_socket_directories=/tmp
