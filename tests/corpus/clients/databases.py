"""databases.py redis-py|psycopg|pymysql. A job's identity is USER:PASSWORD:DATABASE."""

import select
import ssl
import sys
from contextlib import suppress
from typing import Any

import psycopg
import pymysql
import redis
from jobs import Job, run

STATEMENTS = {"ok": "SELECT 1", "close": "SELECT 1", "error": "SELECT * FROM missing"}


def call_redis(job: Job) -> None:
    password = job.identity.split(":")[1]
    connection: Any = redis.ConnectionPool.from_url(
        job.origin.replace("http", "redis", 1) + ("?ssl_ca_certs=ca.crt" if job.is_tls else ""),
        password=None if job.mode == "hello-first" else password,
        protocol=3 if job.mode == "resp3" else 2,
        socket_timeout=job.timeout,
    ).make_connection()

    def command(*words: str) -> None:
        connection.send_command(*words)
        connection.read_response()

    def call(path: str) -> str:
        connection.connect()
        if path == "hang":
            with redis.Redis(unix_socket_path=f"/run/redis-{job.port}", password="secret") as control:
                control.client_pause(1400)
        if path == "set":
            command("SET", "key", "x" * 170)  # 200 bytes on the wire.
        elif path == "error":
            with suppress(redis.ResponseError):
                command("INCRBY", "key", "x")
        else:
            command("GET", "k" * 44)  # 64 bytes on the wire.
        if path == "close":
            connection.disconnect()
        return "ok"

    def hello_then_auth(_: object) -> None:
        connection._parser.on_connect(connection)
        connection.send_command("HELLO", "3")
        connection._sock.recv(1000)  # Skips the NOAUTH error, on which redis-py would disconnect.
        command("AUTH", password)

    if job.mode == "hello-first":
        connection.redis_connect_func = hello_then_auth
    job.each_path(call)


def call_postgres(job: Job) -> None:
    user, password, database = job.identity.split(":")
    address = f"postgresql://{user}:{password}@{job.host}:{job.port}/{database}"
    connection = None

    def call(path: str) -> str:
        nonlocal connection
        if not connection or connection.closed:
            connection = psycopg.connect(address, sslmode="require" if job.is_tls else "prefer", autocommit=True)
        if path == "hang":  # libpq has no read timeout.
            connection.pgconn.send_query(b"SELECT pg_sleep(20)")
            is_answered = select.select([connection], [], [], job.timeout)[0]
            connection.close()
            return "ok" if is_answered else "timeout"
        with suppress(psycopg.errors.UndefinedTable):
            connection.execute(STATEMENTS[path])
        if path == "close":
            connection.close()
        return "ok"

    job.each_path(call)


def call_mariadb(job: Job) -> None:
    user, password, database = job.identity.split(":")
    tls = ssl.create_default_context(cafile="ca.crt") if job.is_tls else None
    connection = None

    def call(path: str) -> str:
        nonlocal connection
        if not connection or not connection.open:
            connection = pymysql.connect(
                host=job.host,
                port=job.port,
                user=user,
                password=password,
                database=database,
                ssl=tls,
                read_timeout=job.timeout,
            )
        with suppress(pymysql.ProgrammingError):
            connection.cursor().execute("SELECT SLEEP(20)" if path == "hang" else STATEMENTS[path])
        if path == "close":
            connection.close()
        return "ok"

    job.each_path(call)


run({"redis-py": call_redis, "psycopg": call_postgres, "pymysql": call_mariadb}[sys.argv[1]])
