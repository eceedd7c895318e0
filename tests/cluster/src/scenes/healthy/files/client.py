"""The client in Python. calls.rs describes its output."""

import contextlib
import http.server
import os
import signal
import socket
import threading
import time
import urllib.request

import psycopg2
import redis

OWN_PORT = 8000


def repeat(habit, seconds, call):
    def loop():
        successes, failures, last_error = 0, 0, ""
        while True:
            try:
                call()
                successes += 1
            except Exception as error:
                failures += 1
                last_error = repr(error)
            os.write(1, f"calls {habit} {successes} {failures} {last_error}\n".encode())
            time.sleep(seconds)

    threading.Thread(target=loop, daemon=True).start()


class Hello(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        pass


def start_own_server():
    """Starts a server that needs 3 s to load, and probes its port until it listens."""

    def serve():
        time.sleep(3)
        http.server.HTTPServer(("127.0.0.1", OWN_PORT), Hello).serve_forever()

    threading.Thread(target=serve, daemon=True).start()
    while True:
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", OWN_PORT)) == 0:
                return
        time.sleep(0.25)


def get_with_fallback(host, port):
    if os.environ["DUAL_STACK"] == "true":
        first_family = socket.getaddrinfo(host, port)[0][0]
        assert first_family == socket.AF_INET6, f"{host} does not resolve to IPv6 first"
    with urllib.request.urlopen(f"http://{host}:{port}/", timeout=20) as response:
        response.read()


def query(connection):
    with connection, connection.cursor() as cursor:
        cursor.execute("select 6 * 7")
        assert cursor.fetchone() == (42,)


def query_first_that_listens():
    hosts = f"{os.environ['REDIS_POD']},{os.environ['POSTGRES_POD']}"
    with contextlib.closing(psycopg2.connect(host=hosts, user="postgres")) as connection:
        query(connection)


def wait_in_vain():
    assert cache.blpop("empty", timeout=10) is None


def wait_for_task():
    threading.Timer(7, cache.rpush, ["tasks", "task"]).start()
    assert cache.blpop("tasks") == (b"tasks", b"task")


signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
start_own_server()
cache = redis.Redis("redis")
proxied_cache = redis.Redis("haproxy")
database = psycopg2.connect(host="postgres", user="postgres")

repeat("localhost", 1, lambda: get_with_fallback("localhost", OWN_PORT))
repeat("web-ipv6-then-ipv4", 1, lambda: get_with_fallback("web-dual", 8080))
repeat("postgres", 1, lambda: query(database))
repeat("server-list", 2, query_first_that_listens)
repeat("redis-through-haproxy", 1, lambda: proxied_cache.incr("visits"))
repeat("blpop-timeout", 0.1, wait_in_vain)
repeat("blpop", 0.1, wait_for_task)
signal.pause()
