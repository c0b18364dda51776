# SPDX-License-Identifier: Apache-2.0
"""Rolling updates under load: no connection fails, and no flow of UDP waits for more than 2 s."""

import struct
import threading
import time

from lab import *

GAP_MAX = 2.0
QUERY = struct.pack("!6H", 7, 0x100, 1, 0, 0, 0)
QUERY += b"\x0akubernetes\x07default\x03svc\x07cluster\x05local\0\0\1\0\1"


class Client(threading.Thread):
    """Asks ten times a second: by new connections of TCP, or by one flow of UDP."""

    def __init__(self, name, place, kind, question, is_right):
        super().__init__(daemon=True)
        self.case, self.question, self.is_right = (name, place, kind), question, is_right
        self.count, self.failures, self.gap, self.is_over = 0, [], 0.0, False

    def run(self):
        if self.case[2] == TCP:
            self.connect_again_and_again()
        else:
            self.keep_a_flow()

    def connect_again_and_again(self):
        while not self.is_over:
            try:
                with connect(*self.case, seconds=10) as made:
                    made.send(struct.pack("!H", len(self.question)) + self.question)
                    if not self.is_right(made.recv(2000)):
                        raise OSError("a wrong answer")
                self.count += 1
            except OSError as error:
                self.failures.append(str(error))
            time.sleep(0.1)

    def keep_a_flow(self):
        last = time.monotonic()
        with connect(*self.case, seconds=0.1) as made:
            while not self.is_over:
                try:
                    made.send(self.question)
                    is_answered = self.is_right(made.recv(2000))
                except OSError:
                    is_answered = False
                self.gap = max(self.gap, time.monotonic() - last)
                if is_answered:
                    self.count, last = self.count + 1, time.monotonic()
                time.sleep(0.1)


def is_rolled_out(name, namespace):
    found = api("GET", "deployments", name, namespace=namespace)
    selector = ",".join(
        f"{key}={value}" for key, value in found["spec"]["selector"]["matchLabels"].items()
    )
    pods = api("GET", "pods", f"?labelSelector={selector}", namespace=namespace)["items"]
    counts = {found["status"].get(key) for key in ("updatedReplicas", "readyReplicas", "replicas")}
    is_seen = found["status"].get("observedGeneration") == found["metadata"]["generation"]
    return is_seen and counts == {len(pods)} == {found["spec"]["replicas"]}


def roll(name, namespace, place, node_port, question, is_right):
    def is_answered(case):
        try:
            with connect(*case, UDP) as made:
                made.send(question)
                return is_right(made.recv(2000))
        except OSError:
            return False

    cases = [(client, place) for client in ("ca", "cc", "a", "b")]
    cases += [("far", (address, node_port)) for address in NODES.values()]
    until(lambda: is_rolled_out(name, namespace), True, name, 300)
    until(lambda: all(map(is_answered, cases)), True, name)
    clients = [Client(*case, kind, question, is_right) for case in cases for kind in BOTH]
    for client in clients:
        client.start()
    try:
        metadata = {"annotations": {"turn": str(time.time())}}
        patch("deployments", name, namespace, spec={"template": {"metadata": metadata}})
        until(lambda: time.sleep(1) or is_rolled_out(name, namespace), True, name, 300)
    finally:
        for client in clients:
            client.is_over = True
        for client in clients:
            client.join()
    count = sum(client.count for client in clients if client.case[2] == TCP)
    failures = {client.case: client.failures for client in clients if client.failures}
    gap = max(client.gap for client in clients)
    print(f"     {count} connections; the longest wait in UDP was {gap:.2f} s")
    check(failures, {}, "failed connections")
    check(
        [client.case for client in clients if client.gap > GAP_MAX or not client.count],
        [],
        "waited",
    )


def deployment_is_updated_under_load():
    # kube-proxy leaves flows of UDP with an endpoint until that fails its probe.
    service = Service(type="NodePort")
    template = {
        "metadata": {"labels": service.labels},
        "spec": pod_spec(None, True, settings={"LINGER": 10, "DRAINS": 1}),
    }
    spec = {"replicas": 3, "selector": {"matchLabels": service.labels}, "template": template}
    create("deployments", "web", spec=spec)
    roll(
        "web",
        "default",
        service.place,
        service.at("a")[1],
        b"?",
        lambda answer: answer.startswith(b"web-"),
    )


def coredns_is_updated_under_load():
    addresses = api("GET", "services", "kube-dns", namespace="kube-system")["spec"]["clusterIPs"]
    roll(
        "coredns",
        "kube-system",
        (next(filter(is_ours, addresses)), 53),
        30053,
        QUERY,
        lambda answer: bytes([10, 96, 0, 1]) in answer,
    )


SCENARIOS = [deployment_is_updated_under_load, coredns_is_updated_under_load]
