"""web.py python|curl|websockets: calls with requests, curl or the websockets package."""

import ssl
import subprocess
import sys
import threading

import requests
from jobs import Job, run
from websockets.sync.client import connect


def python(job: Job) -> None:
    pool = requests.Session()
    identity = None if job.identity == "none" else (f"{job.identity}.crt", f"{job.identity}.key")

    def call(path: str) -> str:
        response = pool.get(f"{job.origin}/{path}", timeout=job.timeout, verify="ca.crt", cert=identity)
        if job.mode == "idle":
            threading.Timer(2, pool.close).start()
        return f"{response.status_code} {response.text}"

    job.each_path(call)


def curl(job: Job) -> None:
    """One process makes all calls, so that it can keep its connection."""
    command = f"curl --disable --silent --cacert ca.crt --max-time {job.timeout} --rate {int(60 / job.pause)}/m".split()
    if job.identity != "none":
        command += ["--cert", f"{job.identity}.crt", "--key", f"{job.identity}.key"]
    command += {
        "tls12": ["--tls-max", "1.2"],
        "expect": ["--header", "Expect: 100-continue", "--data", "x" * 3000],
        "tunnel": ["--proxy", f"http://{job.host}:80"],
    }.get(job.mode, [])
    command += ["--write-out", "\x1f%{http_code}\x1f%{errormsg}\x1e", *job.urls]
    output = subprocess.run(
        command, stdin=subprocess.DEVNULL, check=False, capture_output=True, errors="replace"
    ).stdout
    for call in output.split("\x1e")[:-1]:
        body, status, error = call.split("\x1f")
        job.log(error or f"{status} {body}")


def websockets(job: Job) -> None:
    tls = ssl.create_default_context(cafile="ca.crt") if job.is_tls else None
    if tls:
        tls.load_cert_chain("client.crt", "client.key")
    with connect(job.urls[0].replace("http", "ws", 1), ssl=tls, compression=None) as socket:

        def call(path: str) -> str:
            if path != "push":
                socket.send("x" * 120)
            return "sent" if path == "send-only" else f"ok {socket.recv(job.timeout)!r}"

        if job.mode == "close":
            threading.Timer(job.pause * len(job.urls), socket.close).start()
        job.each_path(call)


run({"python": python, "curl": curl, "websockets": websockets}[sys.argv[1]])
