# SPDX-License-Identifier: Apache-2.0
"""A client of the clusters of configs/databases, through their services.

    database_client.py write FOLDER HOST STORE...   writes until ended, on pooled connections
    database_client.py whole STORE...               fails unless all three members take part
    database_client.py verify FOLDER STORE...       fails if an acknowledged write is missing

FOLDER/STORE.HOST lists the acknowledged keys.
"""

import base64
import http.client
import json
import os
import pathlib
import socket
import sys
import threading
import time

import psycopg2
import redis

TIMEOUT_SECONDS = 10


class Etcd:
    def __init__(self, host="etcd"):
        self.connection = http.client.HTTPConnection(host, 2379, timeout=TIMEOUT_SECONDS)

    def call(self, path, **fields):
        body = {name: base64.b64encode(text.encode()).decode() for name, text in fields.items()}
        self.connection.request("POST", f"/v3/kv/{path}", json.dumps(body))
        response = self.connection.getresponse()
        assert response.status == 200, response.read()
        return json.load(response)

    def write(self, key):
        self.call("put", key=key)

    def keys(self):
        pairs = self.call("range", key="\0", range_end="\0")["kvs"]
        return [base64.b64decode(pair["key"]).decode() for pair in pairs]

    def check_members(self):
        members = socket.gethostbyname_ex("tasks.etcd")[2]
        assert len(members) == 3, members
        for member in members:
            Etcd(member).call("range", key="any")


class Postgres:
    """Has no timeout once connected, and thus depends on resets."""

    def __init__(self):
        connection = psycopg2.connect(
            host="postgres", user="postgres", connect_timeout=TIMEOUT_SECONDS)
        connection.autocommit = True
        self.cursor = connection.cursor()

    def column(self, query):
        self.cursor.execute(query)
        return [row[0] for row in self.cursor]

    def write(self, key):
        self.cursor.execute("create table if not exists t (k text); insert into t select %s", [key])
        assert not any("canceling" in notice for notice in self.cursor.connection.notices)

    def keys(self):
        return self.column("select k from t")

    def check_members(self):
        standbys = self.column(
            "select distinct client_addr from pg_stat_replication where sync_state = 'quorum'"
            " and state = 'streaming' and reply_time > now() - interval '2 s'")
        assert len(standbys) == 2, standbys


class Redis:
    def __init__(self):
        self.client = redis.Redis("redis", socket_timeout=TIMEOUT_SECONDS, decode_responses=True)

    def write(self, key):
        assert self.client.pipeline(transaction=False).set(key, "").wait(1, 2000).execute()[1] > 0

    def keys(self):
        return self.client.keys()

    def check_members(self):
        state = self.client.info("replication")
        assert state["min_slaves_good_slaves"] == 2, state
        for host in "abc":
            sentinel = redis.Redis(f"sentinel-member-on-host-{host}", 26379, socket_timeout=3)
            known = sentinel.sentinel_sentinels("main") + sentinel.sentinel_slaves("main")
            flags = [one["flags"] for one in known]
            assert flags == ["sentinel"] * 2 + ["slave"] * 2, flags


class Nats:
    """Debian has no client library for Python."""

    def __init__(self):
        self.file = socket.create_connection(("nats", 4222), TIMEOUT_SECONDS).makefile("rw")
        self.inbox = f"inbox.{socket.gethostname()}.{time.time_ns()}"
        self.file.write(f'CONNECT {{"verbose": false}}\r\nSUB {self.inbox}.* 1\r\n')
        self.call("$JS.API.STREAM.CREATE.keys", name="keys", subjects=["key.*"], num_replicas=3)

    def call(self, subject, **fields):
        body = json.dumps(fields)
        # A request may be answered twice, so each has its own subject for replies.
        inbox = f"{self.inbox}.{time.monotonic_ns()}"
        self.file.write(f"PONG\r\nPUB {subject} {inbox} {len(body)}\r\n{body}\r\n")
        self.file.flush()
        next(line for line in self.file if line.startswith(f"MSG {inbox} "))
        reply = json.loads(next(self.file))
        assert "error" not in reply, reply
        return reply

    def write(self, key):
        self.call(f"key.{key}")

    def keys(self):
        state = self.call("$JS.API.STREAM.INFO.keys", subjects_filter=">")["state"]
        return [subject.removeprefix("key.") for subject in state["subjects"]]

    def check_members(self):
        cluster = self.call("$JS.API.STREAM.INFO.keys")["cluster"]
        assert [one["current"] for one in cluster["replicas"]] == [True, True], cluster


STORES = {store.__name__.lower(): store for store in (Etcd, Postgres, Redis, Nats)}


def keep_writing(folder, host, name):
    with open(os.path.join(folder, f"{name}.{host}"), "a", buffering=1) as log:
        while True:
            try:
                store = STORES[name]()
                while True:
                    key = f"{host}{time.time_ns()}"
                    store.write(key)
                    log.write(f"{key}\n")
                    time.sleep(0.2)
            except Exception as error:
                print(time.strftime("%T"), name, repr(error)[:200], flush=True)
                time.sleep(0.5)


def write(folder, host, *names):
    for name in names:
        threading.Thread(target=keep_writing, args=(folder, host, name)).start()


def whole(*names):
    for name in names:
        STORES[name]().check_members()


def verify(folder, *names):
    for name in names:
        logs = pathlib.Path(folder).glob(f"{name}.*")
        acknowledged = {key for log in logs for key in log.read_text().split()}
        lost = acknowledged - set(STORES[name]().keys())
        print(f"{name}: {len(acknowledged)} acknowledged writes, {len(lost)} lost")
        assert acknowledged and not lost, sorted(lost)[:10]


{"write": write, "whole": whole, "verify": verify}[sys.argv[1]](*sys.argv[2:])
