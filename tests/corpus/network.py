"""Three network namespaces without an uplink: the clients (this process), a router and the servers."""

import subprocess
import sys
import zlib
from itertools import product
from pathlib import Path

HERE = Path(__file__).resolve().parent
MAX_RUNS = 1500
IN_SERVERS = ["ip", "netns", "exec", "servers"]


def shell(script: str) -> str:
    result = subprocess.run(
        ["sh", "-ec", script], stdin=subprocess.DEVNULL, check=False, capture_output=True, text=True
    )
    if result.returncode:
        sys.exit(f"failed: {script}\n{result.stdout}{result.stderr}")
    return result.stdout


def start(*command: str) -> None:
    """Starts a process that ends with the recorder's pid namespace."""
    with open("programs.log", "a") as log:
        subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def create() -> None:
    """Servers in 10.1/16 and 10.3/16 are delayed. The link to 10.2/16 and 10.3/16 has no TSO or GSO."""
    shell("""
        mount -t tmpfs none /run
        echo 127.0.0.1 localhost "$(hostname)" > /run/hosts
        echo nameserver 127.0.0.1 > /run/resolv.conf
        mount --bind /run/hosts /etc/hosts
        [ ! -e /etc/resolv.conf ] || mount --bind /run/resolv.conf /etc/resolv.conf
        ip netns attach clients 1
        ip netns add router
        ip netns add servers
        ip netns exec router sysctl -q net.ipv4.ip_forward=1 \
            net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.default.rp_filter=0
        link() {
            ip -n router link add veth$2 up type veth peer eth$2 netns $1
            ip -n router address add 10.9.$2.1/24 dev veth$2
            ip -n $1 address add 10.9.$2.2/24 dev eth$2
            ip -n $1 link set lo up
            ip -n $1 link set eth$2 up
            ip -n $1 route add $3 via 10.9.$2.1
        }
        link clients 0 10.0.0.0/15
        link clients 1 10.2.0.0/15
        link servers 2 10.9.0.0/16
        ethtool -K eth1 tso off gso off
        ip netns exec router ethtool -K veth1 tso off gso off
        ip -n servers route add local 10.0.0.0/14 dev lo
        ip -n router route add 10.0.0.0/14 via 10.9.2.2
        ip netns exec router ip tuntap add delay mode tun
        ip -n router link set delay up
        ip -n router route add default dev delay table 100
        ip -n router rule add iif veth2 from 10.1.0.0/16 lookup 100
        ip -n router rule add iif veth2 from 10.3.0.0/16 lookup 100""")
    start("ip", "netns", "exec", "router", "nice", "-n", "-10", sys.executable, f"{HERE}/delay.py")
    with open("/run/hosts", "a") as hosts:
        for subnet, number in product(range(4), range(MAX_RUNS)):
            print(*reversed(host(subnet, number)), file=hosts)


def subnet_of(case_name: str) -> int:
    return (0, 1, 0, 1, 0, 1, 2, 3)[zlib.crc32(case_name.encode()) % 8]


def host(subnet: int, number: int) -> tuple[str, str]:
    """Returns the server's name and address for one run of a case. The address identifies its packets."""
    return f"s{subnet}-{number}.corpus.test", f"10.{subnet}.{number // 250}.{number % 250 + 1}"
