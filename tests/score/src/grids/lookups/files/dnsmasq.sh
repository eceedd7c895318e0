# Runs dnsmasq with the configuration $1. When that file changes, dnsmasq reads its server lines again, or is stopped.
cp "$1" /tmp/first
grep -v ^server= "$1" >/tmp/settings
grep ^server= "$1" >/tmp/servers
dnsmasq --keep-in-foreground --log-facility=- --user=root --pid-file= --conf-file=/tmp/settings --servers-file=/tmp/servers &
while cmp -s "$1" /tmp/first; do sleep 1; done
grep ^server= "$1" >/tmp/servers
if grep -qx '# hang' "$1"; then kill -STOP $!; else kill -HUP $!; fi
echo changed
exec sleep 2147483647
