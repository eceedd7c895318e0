#!/bin/sh
# Runs a test on a node of its own, so that several can run at once: it gets a network namespace, a cgroup, /run and a BPF
# file system. Its agents count only this node, as they do on kind (`--shared-kernel`).
set -eu
cgroups=$(findmnt --types cgroup2 --first-only --noheadings --output TARGET)

if [ "${1-}" = --inside ]; then
    shift
    umount --lazy "$cgroups"
    mount -t cgroup2 none "$cgroups"
    mount -t tmpfs none /run
    mount -t bpf none /sys/fs/bpf
    ip link set lo up
    # With systemd-resolved, this is a link into /run. Tests mount their own file on it, so its target must exist.
    resolver=$(readlink -m /etc/resolv.conf)
    case $resolver in /run/*) install -D -m 644 /dev/null "$resolver" ;; esac
    TRACER_SANDBOX=1 TRACER_SHARED_KERNEL=on exec "$@"
fi

# Ends all that still runs in a cgroup, and removes it. Killed processes take a moment to leave.
remove() {
    for _ in $(seq 500); do
        find "$1" -depth -type d -delete 2>/dev/null || true
        [ -d "$1" ] || return 0
        echo 1 >"$1/cgroup.kill" || true
        sleep 0.01
    done
}

# What killed runs have left.
for old in "$cgroups"/tracer-sandbox-*; do
    [ -d "/proc/${old##*-}" ] || remove "$old"
done

# Waits for whoever changes settings of the whole machine (tests/src/host.rs).
exec 9>>/run/tracer-tests.lock
flock --shared 9

own=$cgroups/tracer-sandbox-$$
mkdir "$own"
trap 'sed -n "s/^usage_usec \(.*\)...$/CPU time: \1 ms/p" "$own/cpu.stat"; remove "$own"' EXIT
trap 'exit 1' INT TERM
# The cgroup comes first, because it becomes the root of the new namespace.
(
    echo 0 >"$own/cgroup.procs"
    exec unshare --net --mount --cgroup "$0" --inside "$@" 9>&-
)
