"""Calls with grpcio. Messages are raw bytes."""

import time
from collections.abc import Iterator
from pathlib import Path

import grpc
from jobs import Job, run

MESSAGE = b"x" * 100
PINGS = [("grpc.keepalive_time_ms", 200), ("grpc.http2.max_pings_without_data", 0)]


def messages() -> Iterator[bytes]:
    for _ in range(3):
        yield MESSAGE
        time.sleep(0.15)


def client(job: Job) -> None:
    target, options = f"{job.host}:{job.port}", PINGS if job.mode == "pings" else []
    if job.is_tls:
        channel = grpc.secure_channel(target, grpc.ssl_channel_credentials(Path("ca.crt").read_bytes()), options)
    else:
        channel = grpc.insecure_channel(target, options)

    def call(path: str) -> str:
        method = f"/corpus/{path}"
        if path == "cancel":
            stream = channel.unary_stream(method)(MESSAGE)
            next(stream)
            time.sleep(1)
            stream.cancel()
            return str(stream.code().name)
        if path == "server-stream":
            list(channel.unary_stream(method)(MESSAGE, job.timeout))
        elif path.endswith("stream"):
            list(channel.stream_stream(method)(messages(), job.timeout))
        else:
            channel.unary_unary(method)(MESSAGE, job.timeout)
        return "ok"

    job.each_path(call)


run(client)
