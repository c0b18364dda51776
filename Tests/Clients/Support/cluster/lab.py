# SPDX-License-Identifier: Apache-2.0
"""The cluster that `kubernetes-services` has started: its objects, and clients anywhere in it.

A client is a node, the machine `far` or a pod, by name. Its sockets are made in its network
namespace, which takes a thousandth of the time of `kubectl exec`.

All addresses here are of the family that WEFT_FAMILY names, 4 or 6. In a dual-stack cluster a
Service has both, with that one first.
"""

import contextlib
import ctypes
import http.client
import json
import os
import socket
import ssl
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

IS_IPV6 = os.environ["WEFT_FAMILY"] == "6"


def either(ipv4, ipv6):
    return ipv6 if IS_IPV6 else ipv4


FAMILY = either("IPv4", "IPv6")
API_SERVER = "192.0.2.1", 6443
WIRE = either("192.0.2.", "2001:db8::")
NODES = {"a": WIRE + "1", "b": WIRE + "2", "c": WIRE + "3"}
FAR = WIRE + "9"
# A second address of that machine, and its subnet.
STRANGER = either("198.51.100.7", "2001:db8:100::7")
STRANGERS = either("198.51.100.0/24", "2001:db8:100::/48")
# With a number, an external address of a Service.
EXTERNAL = either("203.0.113.", "2001:db8:113::")
POD_RANGE = either("10.32.0.0/12", "fd00:77::a20:0/108")
LOOPBACK = either("127.0.0.1", "::1")
TCP, UDP = socket.SOCK_STREAM, socket.SOCK_DGRAM
BOTH = (TCP, UDP)
REFUSED, SILENT = "refused", "silent"
PATIENCE = 60

SCRATCH = os.environ["WEFT_SCRATCH"]
FIRST = dict(pair.split("=") for pair in os.environ["WEFT_MACHINES"].split())
GROUPS = {
    "endpointslices": "apis/discovery.k8s.io/v1",
    "networkpolicies": "apis/networking.k8s.io/v1",
    "deployments": "apis/apps/v1",
    "daemonsets": "apis/apps/v1",
}

libc = ctypes.CDLL(None, use_errno=True)
namespaces = {name: f"/proc/{pid}/ns/net" for name, pid in FIRST.items()}
# By pod.
ip, home, space = {}, {}, {}
# What a scenario has made, to be deleted after it.
litter = []


class Failure(Exception):
    pass


def check(found, wanted, what=""):
    if found != wanted:
        raise Failure(f"{what}: {found!r} instead of {wanted!r}")


def until(look, wanted=True, what="", seconds=PATIENCE):
    """Waits until `look` returns what is wanted."""
    end = time.monotonic() + seconds
    while (found := look()) != wanted and time.monotonic() < end:
        time.sleep(0.2)
    check(found, wanted, what)


def together(work, items):
    with ThreadPoolExecutor(128) as pool:
        return list(pool.map(work, items))


def on(machine, *command):
    start = ["nsenter", "--target", FIRST[machine], "--net", "--mount", "--pid", "--"]
    return subprocess.run(
        start + list(command), check=True, stdout=subprocess.PIPE, text=True
    ).stdout


# --- Clients -------------------------------------------------------------------------------------


def is_ours(address):
    return (":" in address) == IS_IPV6


def alone(address):
    """The subnet that has no other address."""
    return f"{address}/{either(32, 128)}"


def domain(address):
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def open_socket(client, kind, protocol=0, towards=FAR):
    def enter(file):
        if libc.setns(file.fileno(), 0):
            raise OSError(ctypes.get_errno(), "setns")

    with open("/proc/thread-self/ns/net") as own, open(namespaces[client]) as other:
        enter(other)
        try:
            return socket.socket(domain(towards), kind, protocol)
        finally:
            enter(own)


def connect(client, place, kind=TCP, source=("", 0), seconds=2.0):
    if client == "stranger":
        client, source = "far", (STRANGER, source[1])
    made = open_socket(client, kind, towards=place[0])
    try:
        made.settimeout(seconds)
        if source != ("", 0):
            made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            made.bind(source)
        made.connect(place)
    except OSError:
        made.close()
        raise
    return made


def ask(client, place, kind=TCP, **options):
    """Who answers and whom that one sees; or REFUSED or SILENT, and None."""
    try:
        with connect(client, place, kind, **options) as made:
            if kind == UDP:
                made.send(b"?")
            words = made.recv(256).decode().split()
            return tuple(words[:2]) if words else (REFUSED, None)
    # The latter is what a node's own packet filter says when it drops a datagram.
    except (TimeoutError, PermissionError):
        return SILENT, None
    except OSError:
        return REFUSED, None


def answering(client, place, kind=TCP, count=40):
    """All who answer some connections; among three, one is missed once in three million times."""
    found = set()
    for _ in range(count):
        found.add(ask(client, place, kind)[0])
        if found & {SILENT, REFUSED}:
            break
    return found


def reach(clients, places, servers, kinds=BOTH):
    """Waits until these, and no others, answer each client at each place."""
    cases = [(one, place, kind) for one in clients for place in places for kind in kinds]
    together(lambda case: until(lambda: answering(*case), set(servers), case), cases)


def see(client, place, server, seen, kinds=BOTH):
    for kind in kinds:
        until(lambda: ask(client, place, kind), (server, seen), (client, place, kind))


def shut(clients, places, kinds=BOTH):
    """Waits until nobody answers."""
    cases = [(one, place, kind) for one in clients for place in places for kind in kinds]
    together(lambda case: until(lambda: ask(*case)[1], None, case), cases)


def get(client, place, path):
    """The status, the headers and the body of an answer of HTTP; REFUSED without one."""
    try:
        connection = http.client.HTTPConnection(*place)
        connection.sock = connect(client, place)
        with contextlib.closing(connection):
            connection.request("GET", path)
            answer = connection.getresponse()
            return answer.status, answer.headers, answer.read()
    except OSError:
        return REFUSED, {}, b""


def tell(pod, word):
    with connect(home[pod], (ip[pod], 80), UDP) as made:
        made.send(word.encode())


# --- Objects -------------------------------------------------------------------------------------


def api(method, kind, name="", body=None, namespace="default"):
    """Asks the API server; None if there is no such object."""
    scope = "" if kind in ("nodes", "namespaces") else f"/namespaces/{namespace}"
    path = f"/{GROUPS.get(kind, 'api/v1')}{scope}/{kind}" + (name and f"/{name}")
    with open(f"{SCRATCH}/tokens") as tokens:
        headers = {"Authorization": "Bearer " + tokens.read().split(",")[0]}
    headers["Content-Type"] = f"application/{'merge-patch+' if method == 'PATCH' else ''}json"
    connection = http.client.HTTPConnection(*API_SERVER)
    connection.sock = trust.wrap_socket(
        connect("a", API_SERVER, seconds=PATIENCE), server_hostname=API_SERVER[0]
    )
    with contextlib.closing(connection):
        connection.request(method, path, body and json.dumps(body), headers)
        answer = connection.getresponse()
        found = json.load(answer)
    if answer.status == 404 and method in ("GET", "DELETE"):
        return None
    if answer.status >= 300:
        raise Failure(f"{method} {path}: {found.get('message')}")
    return found


trust = ssl.create_default_context(cafile=f"{SCRATCH}/server.crt")


def create(kind, name, namespace="default", metadata=None, **body):
    litter.append((kind, name, namespace))
    body["metadata"] = {"name": name, **(metadata or {})}
    return api("POST", kind, "", body, namespace)


def patch(kind, name, namespace="default", **body):
    return api("PATCH", kind, name, body, namespace)


def label(pod, **labels):
    patch("pods", pod, space[pod], metadata={"labels": labels})


def clean_up():
    made = litter[::-1]
    litter.clear()
    for kind, name, namespace in made:
        api("DELETE", kind, name, {"gracePeriodSeconds": 1}, namespace)
    for kind, name, namespace in made:
        until(lambda: api("GET", kind, name, namespace=namespace), None, f"{name} is deleted")


def pod_spec(node=None, is_probed=False, container=None, settings=None, **more):
    def field(name, path):
        return {"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}}

    variables = [field("NAME", "metadata.name"), field("ADDRESS", "status.podIPs")]
    variables += [{"name": key, "value": str(value)} for key, value in (settings or {}).items()]
    own = {"name": "echo", "image": "echo:1", "imagePullPolicy": "Never", "env": variables}
    own["ports"] = [{"name": "second", "containerPort": 81}] if "hostNetwork" not in more else []
    if is_probed:
        own["readinessProbe"] = {"tcpSocket": {"port": 82}, "periodSeconds": 1, "timeoutSeconds": 5}
    spec = {"nodeName": node, "containers": [{**own, **(container or {})}]}
    return {**spec, "automountServiceAccountToken": False, "enableServiceLinks": False, **more}


def add_pod(name, node, labels=None, namespace="default", annotations=None, waits=True, **spec):
    metadata = {"labels": {"pod": name, **(labels or {})}, "annotations": annotations}
    create("pods", name, namespace, metadata, spec=pod_spec(node, **spec))
    home[name], space[name] = node, namespace
    if waits:
        await_pod(name)


def await_pod(name):
    def status():
        return api("GET", "pods", name, namespace=space[name])["status"]

    until(lambda: status()["phase"], "Running", name, 180)
    first = status()["podIP"]
    ip[name] = next(one["ip"] for one in status()["podIPs"] if is_ours(one["ip"]))
    if ip[name] == NODES[home[name]]:
        namespaces[name] = namespaces[home[name]]
    else:
        find_namespace(name, lambda one: one["addresses"][0].split("/")[0] == first)


def attachments(node):
    command = "curl -fsS --unix-socket /run/weft/weft.sock -H Accept:application/json"
    found = json.loads(on(node, *command.split(), "weft/attachments"))
    return [one for one in found if one["addresses"]]


def find_namespace(pod, is_it):
    found = next(filter(is_it, attachments(home[pod])))
    folder = os.path.join("/proc", FIRST[home[pod]], "root", "run/netns")
    namespaces[pod] = os.path.join(folder, os.path.basename(found["netns"]))


def ports(number=8, target=80):
    return [
        {
            "name": f"{protocol.lower()}-{number}",
            "protocol": protocol,
            "port": number,
            "targetPort": target,
        }
        for protocol in ("TCP", "UDP")
    ]


class Service:
    """One with port 8 of TCP and UDP, which chooses pods by a label of its own."""

    count = 0

    def __init__(self, *pods, namespace="default", **spec):
        Service.count += 1
        self.name, self.namespace = f"s{os.getpid()}-{Service.count}", namespace
        self.labels = {self.name: "yes"}
        families = {"ipFamilies": [FAMILY], "ipFamilyPolicy": "PreferDualStack"}
        if spec.get("type") == "ExternalName":
            families = {}
        spec = {"selector": self.labels, "ports": ports(), **families, **spec}
        self.spec = create("services", self.name, namespace, spec=spec)["spec"]
        self.choose(*pods)

    def choose(self, *pods, value="yes"):
        for pod in pods:
            label(pod, **{self.name: value})

    def leave_out(self, *pods):
        self.choose(*pods, value=None)

    def change(self, **spec):
        self.spec = patch("services", self.name, self.namespace, spec=spec)["spec"]

    def balance(self, node, mode="VIP"):
        """Has a load balancer send what is for its address to a node; returns that and the port."""
        address = f"{EXTERNAL}{100 + Service.count % 100}"
        status = {"loadBalancer": {"ingress": [{"ip": address, "ipMode": mode}]}}
        patch("services", f"{self.name}/status", self.namespace, status=status)
        on("far", "ip", "route", "replace", address, "via", NODES[node])
        return address, 8

    @property
    def place(self):
        return next(filter(is_ours, self.spec["clusterIPs"])), 8

    def at(self, node):
        return NODES[node], self.spec["ports"][0]["nodePort"]

    @property
    def node_ports(self):
        return [self.at(node) for node in NODES]


def add_policy(name, selector=None, namespace="default", **spec):
    spec["podSelector"] = {"matchLabels": selector or {}}
    create("networkpolicies", name, namespace, spec=spec)


def block(*subnets, **more):
    return [{"ipBlock": {"cidr": one if "/" in one else alone(one), **more}} for one in subnets]
