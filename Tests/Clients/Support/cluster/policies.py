# SPDX-License-Identifier: Apache-2.0
"""NetworkPolicy among nine pods, `xa` to `zc`: in namespaces x, y and z, on nodes a, b and c.

Each case has policies, all of the namespace x unless they say otherwise, and says of a connection
whether it passes. All are tried, at two ports of TCP and one of UDP, directly and through Services.
"""

from lab import *

NINE = [namespace + node for namespace in "xyz" for node in NODES]
WAYS = [(80, TCP), (81, TCP), (80, UDP)]
services = {}


def prepare():
    for namespace in "xyz":
        create("namespaces", namespace, metadata={"labels": {"ns": namespace}})
        until(lambda: api("GET", "serviceaccounts", "default", namespace=namespace) is not None)
    for name in NINE:
        add_pod(name, name[1], {"role": name[1]}, name[0], waits=False)
    for name in NINE:
        await_pod(name)
        services[name] = Service(name, namespace=name[0], ports=ports(80) + ports(81, 81))


def pods(**labels):
    return {"podSelector": {"matchLabels": labels}}


def spaces(**labels):
    return {"namespaceSelector": {"matchLabels": labels}}


def among(kind, key, operator, *values):
    return {kind: {"matchExpressions": [{"key": key, "operator": operator, "values": values}]}}


def ingress(*rules, of=None, namespace="x"):
    return of, namespace, {"policyTypes": ["Ingress"], "ingress": [one("from") for one in rules]}


def egress(*rules, of=None, namespace="x"):
    return of, namespace, {"policyTypes": ["Egress"], "egress": [one("to") for one in rules]}


def rule(*peers, port=None, **more):
    numbers = [{"port": port, **more}] if port or more else []
    return lambda key: {key: list(peers), "ports": numbers}


def expect(passes):
    """Waits until each connection does what `passes` says of its client, server and port."""

    def is_wrong(case):
        client, server, (port, kind), address = case
        is_wanted = bool(passes(client, server, port if kind == TCP else "udp"))
        return (ask(client, (address, port), kind, seconds=1.0)[0] == server) != is_wanted

    cases = [
        (client, server, way, address)
        for client in NINE
        for server in NINE
        for way in WAYS
        for address in (ip[server], services[server].place[0])
        if client != server
    ]
    until(lambda: [case for case, bad in zip(cases, together(is_wrong, cases)) if bad][:5], [])


def cases():
    a, subnet = {"role": "a"}, POD_RANGE
    name = {"kubernetes.io/metadata.name": "y"}
    return {
        "none": ([], lambda c, s, p: True),
        "ingress is denied": ([ingress()], lambda c, s, p: s[0] != "x"),
        "egress is denied": ([egress()], lambda c, s, p: c[0] != "x"),
        "both are denied": ([ingress(), egress()], lambda c, s, p: "x" not in (c[0], s[0])),
        "all is allowed beside a denial": (
            [ingress(), ingress(rule()), egress(), egress(rule())],
            lambda c, s, p: True,
        ),
        "from a pod": (
            [ingress(rule(pods(role="b")), of=a)],
            lambda c, s, p: s != "xa" or c == "xb",
        ),
        "from the own namespace": (
            [ingress(rule(pods()))],
            lambda c, s, p: s[0] != "x" or c[0] == "x",
        ),
        "from a namespace": (
            [ingress(rule(spaces(ns="y")), of=a)],
            lambda c, s, p: s != "xa" or c[0] == "y",
        ),
        "from a namespace by its name": (
            [ingress(rule(spaces(**name)), of=a)],
            lambda c, s, p: s != "xa" or c[0] == "y",
        ),
        "from other namespaces": (
            [ingress(rule(among("namespaceSelector", "ns", "NotIn", "x")))],
            lambda c, s, p: s[0] != "x" or c[0] != "x",
        ),
        "from a namespace or a pod": (
            [ingress(rule(spaces(ns="z"), pods(role="b")), of=a)],
            lambda c, s, p: s != "xa" or c[0] == "z" or c == "xb",
        ),
        "from some pods of some namespaces": (
            [
                ingress(
                    rule(
                        among("namespaceSelector", "ns", "In", "y", "z")
                        | among("podSelector", "role", "In", "b", "c")
                    ),
                    of=a,
                )
            ],
            lambda c, s, p: s != "xa" or c[0] != "x" and c[1] != "a",
        ),
        "from pods of any namespace": (
            [ingress(rule(spaces() | pods(role="c")))],
            lambda c, s, p: s[0] != "x" or c[1] == "c",
        ),
        "to a port": ([ingress(rule(port=81), of=a)], lambda c, s, p: s != "xa" or p == 81),
        "to a port of UDP": (
            [ingress(rule(port=80, protocol="UDP"))],
            lambda c, s, p: s[0] != "x" or p == "udp",
        ),
        "to a port of SCTP": (
            [ingress(rule(port=80, protocol="SCTP"))],
            lambda c, s, p: s[0] != "x",
        ),
        "to all ports of TCP": (
            [ingress(rule(protocol="TCP"))],
            lambda c, s, p: s[0] != "x" or p != "udp",
        ),
        "to a range of ports": (
            [egress(rule(port=70, endPort=80))],
            lambda c, s, p: c[0] != "x" or p == 80,
        ),
        "to a named port": (
            [ingress(rule(spaces(ns="y"), port="second"))],
            lambda c, s, p: s[0] != "x" or c[0] == "y" and p == 81,
        ),
        "out to a named port": (
            [egress(rule(port="second"))],
            lambda c, s, p: c[0] != "x" or p == 81,
        ),
        "to a name that nobody has": ([ingress(rule(port="other"))], lambda c, s, p: s[0] != "x"),
        "policies add up": (
            [ingress(rule(spaces(ns="y"), port=80), of=a), ingress(rule(spaces(ns="z"), port=81))],
            lambda c, s, p: (
                s[0] != "x" or (c[0], p) == ("z", 81) or (c[0], s, p) == ("y", "xa", 80)
            ),
        ),
        "out to a pod of another namespace": (
            [egress(rule(spaces(ns="y") | pods(role="b")), of=a)],
            lambda c, s, p: c != "xa" or s == "yb",
        ),
        "both ends have to agree": (
            [
                egress(rule(spaces(ns="y")), of=a),
                ingress(rule(spaces() | pods(role="b")), of=a, namespace="y"),
            ],
            lambda c, s, p: (c != "xa" or s[0] == "y") and (s != "ya" or c[1] == "b"),
        ),
        "out to a block": (
            [egress(rule(*block(ip["yb"])), of=a)],
            lambda c, s, p: c != "xa" or s == "yb",
        ),
        "out to a block with a hole": (
            [egress(rule(*block(subnet, **{"except": [alone(ip["xb"])]})), of=a)],
            lambda c, s, p: (c, s) != ("xa", "xb"),
        ),
        "out to a block of the other family": (
            [egress(rule(*block(either("::/0", "0.0.0.0/0"))), of=a)],
            lambda c, s, p: c != "xa",
        ),
        "another policy fills the hole": (
            [
                egress(rule(*block(subnet, **{"except": [alone(ip["xb"])]}))),
                egress(rule(*block(ip["xb"]))),
            ],
            lambda c, s, p: True,
        ),
    }


def policies_decide_each_connection():
    for title, (policies, passes) in cases().items():
        for number, (selector, namespace, spec) in enumerate(policies):
            add_policy(f"p{number}", selector, namespace, **spec)
        try:
            expect(passes)
        except Failure as failure:
            raise Failure(f"{title}{failure}") from None
        clean_up()


def policies_follow_changes_of_labels_and_of_themselves():
    admitted = [spaces(team="one"), pods(admitted="yes")]
    add_policy("p", {"guarded": "yes"}, "x", ingress=[{"from": admitted}])
    label("xa", guarded="yes")
    expect(lambda c, s, p: s != "xa")
    label("xb", admitted="yes")
    patch("namespaces", "y", metadata={"labels": {"team": "one"}})
    expect(lambda c, s, p: s != "xa" or c == "xb" or c[0] == "y")
    label("xb", admitted=None)
    patch("namespaces", "y", metadata={"labels": {"team": None}})
    expect(lambda c, s, p: s != "xa")
    patch("networkpolicies", "p", "x", spec={"ingress": [{"ports": [{"port": 81}]}]})
    expect(lambda c, s, p: s != "xa" or p == 81)
    label("xa", guarded=None)
    expect(lambda c, s, p: True)


SCENARIOS = [policies_decide_each_connection, policies_follow_changes_of_labels_and_of_themselves]
