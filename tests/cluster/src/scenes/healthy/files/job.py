"""A short job. It only sends to rsyslog, and exits while it waits for three servers. Any failure is its exit status."""

import logging.handlers
import os
import socket
import subprocess
import time

name = os.environ["JOB"]

subprocess.run(["/usr/bin/logger", "--tcp", "--server=rsyslog", "--port=514", f"{name} has started"], check=True)
syslog = logging.handlers.SysLogHandler(("rsyslog", 514), socktype=socket.SOCK_STREAM)
syslog.append_nul = False
logging.getLogger().addHandler(syslog)
logging.warning("%s is working\n", name)

etcdctl = ["etcdctl", "--endpoints=etcd:2379", "--dial-timeout=20s", "--command-timeout=20s"]
subprocess.run([*etcdctl, "put", name, "working"], check=True)
watch = subprocess.Popen([*etcdctl, "watch", "--rev=1", name], stdout=subprocess.PIPE)
assert watch.stdout.readline() == b"PUT\n"

blpop = subprocess.Popen(["redis-cli", "-h", "redis", "blpop", "empty", "0"])
poll = socket.create_connection(("nginx", 80))
poll.sendall(b"GET /poll HTTP/1.1\r\nHost: nginx\r\n\r\n")

# The job's work.
time.sleep(3)
assert watch.poll() is None and blpop.poll() is None, "a blocking read has ended"
