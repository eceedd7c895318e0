"""Runs the jobs on standard input, which README.md describes."""

import os
import sys
import threading
import time
from collections.abc import Callable


class Job:
    def __init__(self, line: str) -> None:
        self.host, self.transport, self.identity, self.mode, timeout, pause, *self.urls = line.split()
        self.timeout, self.pause = int(timeout) / 1000, int(pause) / 1000
        self.origin = self.urls[0].rpartition("/")[0]
        self.port = int(self.origin.rpartition(":")[2])
        self.is_tls = self.origin.startswith("https")

    def log(self, text: str) -> None:
        os.write(1, f"{self.host} {' '.join(text.split()):.500}\n".encode())

    def each_path(self, call: Callable[[str], str]) -> None:
        for url in self.urls:
            try:
                self.log(call(url.rpartition("/")[2]))
            except Exception as error:  # noqa: BLE001 - any error is the result of the call.
                self.log(f"{type(error).__name__} {error}")
            time.sleep(self.pause)
        time.sleep(3)  # Connections stay open until the case has ended.


def run(client: Callable[[Job], None]) -> None:
    for line in sys.stdin:
        threading.Thread(target=client, args=[Job(line)], daemon=True).start()
