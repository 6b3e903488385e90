"""Requests by curl, gRPC and WebSocket clients: clients.py tour|load HOST:PORT...

A target serves HTTP on PORT, gRPC on the next port, and WebSockets on the one after that.

tour  prints what each client sees of a denied and an allowed request. The test compares it.
load  prints "started", and sends allowed requests until its input ends. It then prints the lowest
      number of requests to a target. If one has failed, it exits with an error.
"""

import select
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import grpc
from websockets.exceptions import InvalidStatus
from websockets.sync.client import connect

TIMEOUT = 20
LOAD_SECONDS_MAX = 500
VERSIONS = ["--http1.1", "--http2-prior-knowledge"]


def beside(target, offset):
    host, _, port = target.rpartition(":")
    return f"{host}:{int(port) + offset}"


def curl(target, paths, form, *options):
    """Returns one line in this form for each path."""
    command = ["curl", "--silent", "--show-error", "--globoff", "--max-time", str(TIMEOUT)]
    command += ["--write-out", form + "\n", *options]
    for path in paths:
        command += ["--output", "/dev/null", f"http://{target}{path}"]
    return subprocess.check_output(command, text=True).splitlines()


def call(channel, method):
    return channel.unary_unary(f"/shop.Till/{method}")(b"one", timeout=TIMEOUT).decode()


def call_status(channel, method):
    try:
        return call(channel, method)
    except grpc.RpcError as error:
        return error.code().name


def chat(target, path):
    try:
        with connect(f"ws://{beside(target, 2)}{path}", open_timeout=TIMEOUT) as connection:
            for message in ["one", "two"]:
                connection.send(message)
                yield connection.recv(TIMEOUT)
    except InvalidStatus as error:
        yield str(error.response.status_code)


def tour(target):
    form = "HTTP/%{http_version} %{http_code} connects=%{num_connects} client=%header{client}"
    lines = [target]
    for version in VERSIONS:
        lines.append(", ".join(curl(target, ["/denied", "/allowed"], form, version)))
    with grpc.insecure_channel(beside(target, 1)) as channel:
        lines.append("gRPC " + ", ".join(call_status(channel, it) for it in ["Denied", "Allowed"]))
    lines.append("WebSocket " + ", ".join([*chat(target, "/denied"), *chat(target, "/allowed")]))
    return "\n".join(lines)


def load(target):
    """Returns the number of requests. curl's connections last a second, and gRPC's stays open."""
    count, deadline = 0, time.monotonic() + LOAD_SECONDS_MAX
    with grpc.insecure_channel(beside(target, 1)) as channel:
        while not select.select([sys.stdin], [], [], 0)[0]:
            assert time.monotonic() < deadline, "the input has not ended"
            for version in VERSIONS:
                statuses = curl(target, ["/allowed"] * 6, "%{http_code}", version, "--rate", "5/s")
                assert statuses == ["200"] * 6, f"{target} {version}: {statuses}"
                call(channel, "Allowed")
                replies = list(chat(target, "/allowed"))
                assert len(replies) == 2, f"{target} WebSocket: {replies}"
                count += len(statuses) + 2
    return count


_, mode, *targets = sys.argv
with ThreadPoolExecutor(len(targets)) as pool:
    if mode == "tour":
        print(*pool.map(tour, targets), sep="\n")
    else:
        counts = pool.map(load, targets)
        print("started", flush=True)
        print(min(counts))
