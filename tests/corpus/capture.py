"""Captures the clients' packets and formats them as segments."""

import re
import socket
import struct
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import headers

FIN, SYN, RST, PSH = 1, 2, 4, 8
FLAGS = {"S": SYN, "P": PSH, "F": FIN, "R": RST}
PIECE = re.compile(rb"[^\0](?:\0{0,2}[^\0])*")
FILE_HEADER, PACKET_HEADER, LINK_HEADER = 24, 16, 16


@dataclass
class Segment:
    time: float
    direction: str
    offset: int
    flags: int
    payload: bytes


Connection = list[Segment]


class Capture:
    def __init__(self) -> None:
        command = "tcpdump -i any -y LINUX_SLL -B 65536 -c 1000000 -w - tcp and net 10.0.0.0/14"
        with open("capture.pcap", "wb") as file:
            self.process = subprocess.Popen(command.split(), stdout=file, stderr=subprocess.PIPE, text=True)
        assert self.process.stderr
        if not any("listening on" in line for line in self.process.stderr):
            sys.exit("tcpdump did not start")

    def finish(self) -> dict[str, list[Connection]]:
        """Returns the connections by server address."""
        time.sleep(2)  # The kernel hands packets to tcpdump once per second.
        self.process.terminate()
        summary = self.process.communicate()[1]
        if "\n0 packets dropped by kernel" not in summary:
            sys.exit(f"the capture is incomplete: {summary}")
        return connections(Path("capture.pcap").read_bytes())


def packets(pcap: bytes) -> Iterator[tuple[float, bytes]]:
    at = FILE_HEADER
    while at < len(pcap):
        seconds, microseconds, length = struct.unpack_from("III", pcap, at)
        at += PACKET_HEADER
        yield seconds + microseconds / 1e6, pcap[at + LINK_HEADER : at + length]
        at += length


def connections(pcap: bytes) -> dict[str, list[Connection]]:
    by_server: dict[str, list[Connection]] = defaultdict(list)
    current: dict[tuple[str, int], tuple[Connection, dict[str, int]]] = {}
    for when, ip in packets(pcap):
        source, target, tcp = socket.inet_ntoa(ip[12:16]), socket.inet_ntoa(ip[16:20]), ip[(ip[0] & 15) * 4 :]
        source_port, target_port, sequence, acknowledged, size, flags = struct.unpack_from("!HHIIBB", tcp)
        direction = ">" if source.startswith("10.9.") else "<"
        key = (target, source_port) if direction == ">" else (source, target_port)
        payload = tcp[(size >> 4) * 4 :]
        if flags & SYN and direction == "<":
            connection = [Segment(when, direction, 0, SYN, b"")]
            current[key] = connection, {"<": sequence + 1, ">": acknowledged}
            by_server[source].append(connection)
        elif key in current and (payload or flags & (FIN | RST)):
            connection, first = current[key]
            connection.append(Segment(when, direction, (sequence - first[direction]) % 2**32, flags, payload))
    return by_server


def reassemble(segments: list[Segment]) -> bytes:
    stream = bytearray(max((segment.offset + len(segment.payload) for segment in segments), default=0))
    for segment in segments:
        stream[segment.offset : segment.offset + len(segment.payload)] = segment.payload
    return bytes(stream)


def lines(connection: Connection, began: float, ended: float, prefix: int) -> Iterator[str]:
    is_http2 = any(segment.payload.startswith(headers.HTTP2_PREFACE) for segment in connection)
    masked = {}
    for direction in "<>":
        data = [segment for segment in connection if segment.direction == direction and segment.payload]
        stream, starts = reassemble(data), [segment.offset for segment in data]
        ranges = headers.http2(stream) if is_http2 else headers.kept(stream, starts, prefix)
        masked[direction] = headers.mask(stream, ranges)
    latest = began
    for segment in connection:
        latest = max(latest, segment.time)  # Timestamps of different CPUs can be out of order.
        if latest > ended:
            return
        if segment.flags & SYN:
            yield "connection"
        payload = masked[segment.direction][segment.offset : segment.offset + len(segment.payload)]
        flags = "".join(letter for letter, bit in FLAGS.items() if segment.flags & bit) or "-"
        pieces = "".join(f" {piece.start()}:{piece[0].hex()}" for piece in PIECE.finditer(payload))
        yield f"{int((latest - began) * 1000)} {segment.direction} {segment.offset} {len(payload)} {flags}{pieces}"
