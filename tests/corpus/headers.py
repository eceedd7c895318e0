"""Selects the bytes of a TCP stream that the corpus keeps."""

import re
from collections.abc import Iterator

HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
TLS_START = re.compile(rb"\x16\x03[\x00-\x03]..[\x01\x02]|\x15\x03[\x00-\x03]\x00\x02", re.DOTALL)
CHANGE_CIPHER_SPEC, ALERT, HANDSHAKE = 20, 21, 22
CLIENT_HELLO, SERVER_HELLO = 1, 2
RST_STREAM, GOAWAY = 3, 7


def number(stream: bytes, at: int, size: int) -> int:
    return int.from_bytes(stream[at : at + size], "big")


def hello(stream: bytes, at: int) -> Iterator[range]:
    is_client, end = stream[at] == CLIENT_HELLO, at + 4 + number(stream, at + 1, 3)
    yield range(at, at + (6 if is_client else 10))
    at += 38
    for size in (1, 2, 1) if is_client else (1,):  # Lengths of the ID, the suites and the compression methods.
        yield range(at, at + size)
        at += size + number(stream, at, size)
    if not is_client:
        yield range(at, at + 2)  # The chosen suite.
        at += 3
    yield range(at, min(at + 2, end))
    at += 2
    while at < end:
        yield range(at, at + 4)
        at += 4 + number(stream, at + 2, 2)


def tls(stream: bytes, at: int) -> Iterator[range]:
    is_encrypted = False
    while at + 5 < len(stream):
        kind, length, body = stream[at], number(stream, at + 3, 2), at + 5
        yield range(at, body)
        if kind == CHANGE_CIPHER_SPEC:
            is_encrypted = True
        elif kind == ALERT and length == 2:
            yield range(body, body + 2)
        # After a HelloRetryRequest, a plaintext hello follows ChangeCipherSpec.
        elif kind == HANDSHAKE and (not is_encrypted or number(stream, body + 1, 3) == length - 4):
            yield range(body, body + 4)
            if stream[body] in (CLIENT_HELLO, SERVER_HELLO):
                yield from hello(stream, body)
        at = body + length


def http2(stream: bytes) -> Iterator[range]:
    at = len(HTTP2_PREFACE) if stream.startswith(HTTP2_PREFACE) else 0
    yield range(at)
    while at + 9 <= len(stream):
        end = at + 9 + number(stream, at, 3)
        yield range(at, end if stream[at + 3] in (RST_STREAM, GOAWAY) else at + 9)
        at = end


def kept(stream: bytes, segment_starts: list[int], prefix: int) -> Iterator[range]:
    """Keeps `prefix` bytes of each segment until TLS starts."""
    # MySQL's request for TLS can share a segment with the ClientHello, so this searches inside segments.
    found = TLS_START.search(stream, 0, 512)
    tls_start = found.start() if found else len(stream)
    for at in segment_starts:
        yield range(at, min(at + prefix, tls_start))
    yield from tls(stream, tls_start)


def mask(stream: bytes, ranges: Iterator[range]) -> bytes:
    """Sets all bytes outside the ranges to zero."""
    masked = bytearray(len(stream))
    for part in ranges:
        masked[part.start : part.stop] = stream[part.start : part.stop]
    return bytes(masked)
