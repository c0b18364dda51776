# SPDX-License-Identifier: Apache-2.0
"""What Services, hostPort and limits of bandwidth have to do, beside kube-proxy and in its place.

The situations are those that Kubernetes tests its own networking with, and those in which policies
have to know the client. Each node has a server, such as `sa`, and a client, such as `ca`.
"""

import itertools
import json
import socket
import struct
import threading
import time

from lab import *

SERVERS, PODS = ["sa", "sb", "sc"], ["ca", "cb", "cc"]
INSIDE = PODS + list(NODES)
ALL = INSIDE + ["far"]
# How many bytes a raw socket gets in front of the transport's header.
RAW_HEADER = either(20, 0)


def prepare():
    for name in SERVERS + PODS:
        add_pod(name, name[1], waits=False)
    for name in SERVERS + PODS:
        await_pod(name)


# --- Endpoints -----------------------------------------------------------------------------------


def endpoints_come_and_go():
    service = Service()
    reach(INSIDE, [service.place], [REFUSED], [TCP])
    reach(PODS, [service.place], [REFUSED], [UDP])
    service.choose("sa")
    reach(INSIDE, [service.place], ["sa"])
    service.choose("sb", "sc")
    reach(INSIDE, [service.place], SERVERS)
    service.leave_out("sa", "sb")
    reach(INSIDE, [service.place], ["sc"])
    api("DELETE", "services", service.name)
    shut(INSIDE, [service.place])


def ports_lead_to_their_own_endpoints_by_number_and_name():
    named = {"name": "named", "port": 9, "targetPort": "second"}
    service = Service("sa", ports=ports() + [named])
    add_pod("nameless", "b", service.labels, container={"ports": []})
    reach(INSIDE, [service.place], ["sa", "nameless"])
    reach(INSIDE, [(service.place[0], 9)], ["sa"], [TCP])


def one_protocol_of_a_port_goes_and_the_other_stays():
    service = Service("sb")
    reach(INSIDE, [service.place], ["sb"])
    service.change(ports=ports()[:1])
    shut(INSIDE, [service.place], [UDP])
    reach(INSIDE, [service.place], ["sb"], [TCP])


def endpoint_sees_the_pod_that_asks_and_reaches_itself():
    service = Service("sb", type="NodePort")
    for pod in PODS:
        see(pod, service.place, "sb", ip[pod])
    reach(["sb"], [service.place] + service.node_ports, ["sb"])


def endpoints_are_in_slices_that_somebody_wrote():
    service = Service(selector=None, ports=ports() + ports(9))
    for pod, number, target in (("sa", 8, 80), ("sb", 8, 81), ("sc", 9, 80)):
        own = [{**one, "port": target, "targetPort": None} for one in ports(number)]
        metadata = {"labels": {"kubernetes.io/service-name": service.name}}
        body = {"addressType": FAMILY, "ports": own, "endpoints": [{"addresses": [ip[pod]]}]}
        create("endpointslices", f"{service.name}-{pod}", metadata=metadata, **body)
    reach(INSIDE, [service.place], ["sa", "sb"])
    reach(INSIDE, [(service.place[0], 9)], ["sc"])


def endpoints_are_on_the_network_of_their_nodes():
    service = Service(type="NodePort", ports=ports(target=8080))
    for node in "ab":
        add_pod(f"host-{node}", node, service.labels, hostNetwork=True, settings={"PORT": 8080})
    reach(INSIDE, [service.place], ["host-a", "host-b"])
    reach(ALL, service.node_ports, ["host-a", "host-b"])
    for client in INSIDE:
        until(lambda: get(client, ("10.96.0.1", 443), "/")[0], 400, "the API server")


def labels_leave_a_service_to_somebody_else():
    service = Service("sb")
    for name in ("service.kubernetes.io/service-proxy-name", "service.kubernetes.io/headless"):
        reach(["ca", "a"], [service.place], ["sb"])
        patch("services", service.name, metadata={"labels": {name: "other"}})
        shut(["ca", "a"], [service.place])
        patch("services", service.name, metadata={"labels": {name: None}})
    reach(["ca", "a"], [service.place], ["sb"])


def unready_endpoint_is_used_only_if_the_service_says_so():
    service = Service()
    add_pod("unready", "b", service.labels, is_probed=True, settings={"UNREADY": 1})
    reach(["ca", "a"], [service.place], [REFUSED], [TCP])
    service.change(publishNotReadyAddresses=True)
    reach(["ca", "a"], [service.place], ["unready"])
    service.change(publishNotReadyAddresses=False)
    reach(["ca", "a"], [service.place], [REFUSED], [TCP])
    tell("unready", "ready")
    reach(["ca", "a"], [service.place], ["unready"])


def terminating_endpoint_serves_while_there_is_no_other():
    wide = Service(type="NodePort")
    near = Service(type="NodePort", internalTrafficPolicy="Local", externalTrafficPolicy="Local")
    labels = {**wide.labels, **near.labels}
    add_pod("ending", "b", labels, is_probed=True, settings={"LINGER": 900})
    reach(["ca", "a"], [wide.place], ["ending"])
    api("DELETE", "pods", "ending", {"gracePeriodSeconds": 900})
    for service in (wide, near):
        service.choose("sc")
    reach(INSIDE, [wide.place], ["sc"])
    reach(["cb", "b"], [near.place], ["ending"])
    reach(["far"], [near.at("b")], ["ending"])
    wide.leave_out("sc")
    reach(ALL, wide.node_ports, ["ending"])
    reach(INSIDE, [wide.place], ["ending"])
    tell("ending", "unready")
    reach(INSIDE, [wide.place], [REFUSED], [TCP])
    tell("ending", "exit")


def long_messages_pass():
    service = Service("sb", type="NodePort")
    cases = [("ca", service.place), ("a", service.place), ("ca", service.at("a"))]
    for client, place in cases + [("far", place) for place in service.node_ports]:
        reach([client], [place], ["sb"])
        for kind, length in ((UDP, 1460), (UDP, 4000), (TCP, 60000)):
            until(
                lambda: is_repeated(client, place, kind, length), True, (client, place, length), 10
            )


def is_repeated(client, place, kind, length):
    sent = bytes(number % 251 for number in range(length))
    try:
        with connect(client, place, kind) as made, made.makefile("rb", 1 << 16) as answer:
            made.sendall(sent)
            return bool(answer.readline()) and answer.read(length) == sent
    except OSError:
        return False


def first_packets_of_sctp_pass_both_ways():
    """By raw sockets, which a kernel without SCTP has, too."""
    service = Service(
        "sb", type="NodePort", ports=[{"protocol": "SCTP", "port": 8, "targetPort": 80}]
    )
    numbers = itertools.count(5000)

    def is_answered(client, place):
        with (
            open_socket(client, socket.SOCK_RAW, socket.IPPROTO_SCTP) as asking,
            open_socket("sb", socket.SOCK_RAW, socket.IPPROTO_SCTP) as serving,
        ):
            asking.settimeout(2)
            serving.settimeout(2)
            try:
                asking.sendto(sctp_init(next(numbers), place[1]), (place[0], 0))
                packet, seen = serving.recvfrom(200)
                port, own = struct.unpack_from("!HH", packet, RAW_HEADER)
                serving.sendto(sctp_init(own, port, is_answer=True), seen)
                packet, seen = asking.recvfrom(200)
            except OSError:
                return False
        return (own, seen[0], struct.unpack_from("!H", packet, RAW_HEADER)[0]) == (80, *place)

    cases = [(client, service.place) for client in ("ca", "cb", "a")]
    for case in cases + [("far", place) for place in service.node_ports]:
        until(lambda: is_answered(*case), True, case)


def sctp_init(source, destination, is_answer=False):
    """A packet with the chunk INIT or INIT ACK (RFC 9260, section 3)."""
    head = struct.pack("!HHI", source, destination, 7 * is_answer)
    chunk = struct.pack("!BBHIIHHI", 1 + is_answer, 0, 20, 7, 1500, 1, 1, 1)
    crc = 0xFFFFFFFF
    for byte in head + bytes(4) + chunk:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return head + struct.pack("<I", crc ^ 0xFFFFFFFF) + chunk


# --- Node ports and load balancers ---------------------------------------------------------------


def node_ports_and_external_addresses_answer_everybody():
    external = EXTERNAL + "50"
    service = Service("sa", "sb", type="NodePort", externalIPs=[external])
    on("far", "ip", "route", "replace", external, "via", NODES["c"])
    reach(ALL, service.node_ports + [(external, 8)], ["sa", "sb"])
    service.leave_out("sa", "sb")
    reach(["far", "ca"], service.node_ports + [(external, 8)], [REFUSED], [TCP])


def service_changes_its_type():
    service = Service("sb", type="ExternalName", externalName="example.org")
    service.change(type="ClusterIP", externalName=None, ipFamilies=[FAMILY])
    reach(["ca", "a"], [service.place], ["sb"])
    service.change(type="NodePort", ports=[{**one, "nodePort": 30007} for one in ports()])
    old, place = service.node_ports, service.place
    reach(["far"], old, ["sb"])
    service.change(ports=[{**one, "nodePort": 30008} for one in ports()])
    reach(["far"], service.node_ports, ["sb"])
    shut(["far"], old)
    old = service.node_ports
    service.change(type="ExternalName", externalName="example.org", ports=ports())
    shut(["ca", "a"], old + [place])


def service_of_one_family_gains_and_loses_the_other():
    """Where there is no other, nothing changes."""
    service = Service(
        "sb", type="LoadBalancer", externalTrafficPolicy="Local", ipFamilyPolicy="SingleStack"
    )
    health = service.spec["healthCheckNodePort"]
    others = []
    for policy in ("SingleStack", "PreferDualStack", "SingleStack"):
        service.change(ipFamilyPolicy=policy)
        gone, others = others, [(one, 8) for one in service.spec["clusterIPs"][1:]]
        reach(INSIDE, [service.place] + others, ["sb"])
        shut(["ca", "a"], gone)
        see("far", service.at("b"), "sb", FAR)
        for node, status in zip(NODES.values(), (503, 200, 503)):
            until(lambda: get("far", (node, health), "/healthz")[0], status, node)


def internal_policy_local_keeps_to_the_node():
    service = Service("sa", "sb", type="NodePort", internalTrafficPolicy="Local")
    for node in "ab":
        reach([node, f"c{node}"], [service.place], [f"s{node}"])
    reach(["c", "cc"], [service.place], [SILENT])
    reach(["far", "cc"], [service.at("c")], ["sa", "sb"])


def external_policy_local_holds_for_those_outside_alone():
    service = Service("sb", type="LoadBalancer", externalTrafficPolicy="Local")
    balancer = service.balance("b")
    for place in (service.at("b"), balancer):
        see("far", place, "sb", FAR)
    reach(["far"], [service.at("a")], [SILENT])
    reach(INSIDE, [balancer], ["sb"])
    reach(["ca", "a"], [service.at("a")], ["sb"])
    service.change(externalTrafficPolicy="Cluster")
    reach(["far"], service.node_ports, ["sb"])


def balancer_learns_which_nodes_have_endpoints():
    service = Service("sb", "cb", type="LoadBalancer", externalTrafficPolicy="Local")
    port = service.spec["healthCheckNodePort"]

    def statuses(port):
        return [get("far", (address, port), "/healthz")[0] for address in NODES.values()]

    def count():
        _, headers, body = get("far", (NODES["b"], port), "/healthz")
        return json.loads(body)["localEndpoints"], headers["X-Load-Balancing-Endpoint-Weight"]

    until(lambda: statuses(port), [503, 200, 503])
    until(count, (2, "2"))
    service.leave_out("sb", "cb")
    service.choose("sc")
    until(lambda: statuses(port), [503, 503, 200])
    service.change(externalTrafficPolicy="Cluster")
    until(lambda: statuses(port), [REFUSED] * 3)
    taint = {"key": "ToBeDeletedByClusterAutoscaler", "effect": "PreferNoSchedule"}
    patch("nodes", "c", spec={"taints": [taint]})
    until(lambda: statuses(10256), [200, 200, 503])
    check(get("far", (NODES["c"], 10256), "/livez")[0], 200)
    patch("nodes", "c", spec={"taints": None})
    until(lambda: statuses(10256), [200] * 3)


def balancer_is_for_its_source_ranges():
    service = Service("sb", type="LoadBalancer", loadBalancerSourceRanges=[" " + alone(FAR)])
    balancer = service.balance("a")
    reach(["far"], [balancer], ["sb"])
    reach(["stranger", "ca", "a"], [balancer], [SILENT])
    reach(["stranger"], [service.at("a")], ["sb"])
    service.change(loadBalancerSourceRanges=[STRANGERS, alone(ip["ca"])])
    reach(["stranger", "ca"], [balancer], ["sb"])
    reach(["far", "cb"], [balancer], [SILENT])


def balancer_that_is_a_proxy_is_not_passed_by():
    service = Service("sb", type="LoadBalancer", allocateLoadBalancerNodePorts=False)
    reach(["ca", "a", "far"], [service.balance("a")], ["sb"])
    shut(["ca", "a"], [service.balance("a", mode="Proxy")])


def hints_keep_connections_in_the_zone_or_on_the_node():
    service = Service("sa", "sb", "sc", trafficDistribution="PreferClose")
    reach(["ca", "cb", "a"], [service.place], ["sa", "sb"])
    reach(["cc", "c"], [service.place], ["sc"])
    service.leave_out("sc")
    reach(["cc", "c"], [service.place], ["sa", "sb"])
    service.change(trafficDistribution="PreferSameNode")
    reach(["ca", "a"], [service.place], ["sa"])
    service.leave_out("sa")
    service.choose("sc")
    reach(["ca", "a"], [service.place], ["sb"])


# --- Affinity and conntrack ----------------------------------------------------------------------


def clients_keep_their_endpoints_until_affinity_is_switched_off():
    service = Service("sa", type="NodePort", sessionAffinity="ClientIP")
    cases = [(one, service.place) for one in INSIDE] + [("far", service.at("b"))]
    for client, place in cases:
        reach([client], [place], ["sa"])
    service.choose("sb", "sc")
    # A Service that was changed later shows that the nodes have heard of it.
    reach(INSIDE, [Service("sb").place], ["sb"])
    for client, place in cases:
        check(answering(client, place) | answering(client, place, UDP), {"sa"}, client)
    service.leave_out("sa")
    for client, place in cases:
        until(lambda: answering(client, place) in ({"sb"}, {"sc"}), True, client)
    service.change(sessionAffinity="None", sessionAffinityConfig=None)
    for client, place in cases:
        reach([client], [place], ["sb", "sc"])


def affinity_ends_after_its_timeout():
    config = {"clientIP": {"timeoutSeconds": 2}}
    service = Service(
        *SERVERS, type="NodePort", sessionAffinity="ClientIP", sessionAffinityConfig=config
    )

    def move(case):
        until(lambda: len(answering(*case) & set(SERVERS)), 1, case)
        first = ask(*case)[0]
        until(lambda: time.sleep(4) or ask(*case)[0] in set(SERVERS) - {first}, True, case)

    together(move, [("ca", service.place), ("a", service.place), ("far", service.at("b"))])


def flows_of_udp_follow_the_endpoint():
    service = Service(type="LoadBalancer")
    balancer = service.balance("c")
    cases = [("ca", service.place), ("a", service.place), ("ca", service.at("a"))]
    cases += [("far", place) for place in service.node_ports + [balancer]]

    def expect(server):
        def follow(number):
            client, place = cases[number]
            source = ("", 4000 + number)
            until(
                lambda: ask(client, place, UDP, source=source)[0] == server,
                server != "nobody",
                cases[number],
            )

        together(follow, range(len(cases)))

    expect("nobody")
    for old, new in (("sc", "sa"), ("sa", "sb"), ("sb", "sc")):
        service.choose(new)
        service.leave_out(old)
        expect(new)


def client_keeps_its_port_and_changes_the_node():
    service = Service("sb", type="NodePort")
    reach(["far"], service.node_ports, ["sb"])
    for node in "acbab":
        until(lambda: ask("far", service.at(node), UDP, source=("", 4100)), ("sb", FAR), node)


def connection_outlasts_its_endpoint_and_a_segment_beyond_its_window():
    service = Service("sb", type="NodePort")
    for client, place in (("ca", service.place), ("a", service.place), ("far", service.at("a"))):
        service.choose("sb")
        reach([client], [place], ["sb"], [TCP])
        with open_socket("sb", socket.SOCK_RAW, socket.IPPROTO_TCP) as raw:
            made = connect(client, place, seconds=10)
            seen = made.recv(256).decode().split()[1]
            made.send(b"1")
            raw.settimeout(10)
            while not (packet := raw.recv(2000)).endswith(b"1"):
                pass
            port, _, sequence, expected = struct.unpack_from("!HHII", packet, RAW_HEADER)
            raw.sendto(
                stray(ip["sb"], seen, port, (expected + (1 << 30)) % (1 << 32), sequence), (seen, 0)
            )
        service.leave_out("sb")
        reach([client], [place], [REFUSED], [TCP])
        with made:
            made.send(b"2")
            check(made.makefile("rb").read(2), b"12", client)


def stray(source, destination, port, sequence, acknowledged):
    """A segment of TCP from port 80."""
    segment = struct.pack("!HHIIHHHH2s", 80, port, sequence, acknowledged, 0x5018, 500, 0, 0, b"!!")
    covered = b"".join(socket.inet_pton(domain(one), one) for one in (source, destination))
    covered += struct.pack("!HH", 6, len(segment)) + segment
    total = sum(struct.unpack(f"!{len(covered) // 2}H", covered))
    return segment[:16] + struct.pack("!H", -total % 0xFFFF) + segment[18:]


# --- hostPort ------------------------------------------------------------------------------------


def host_ports_differ_by_address_and_protocol():
    places = [(LOOPBACK, "TCP"), (NODES["b"], "TCP"), (NODES["b"], "UDP")]
    for number, (address, protocol) in enumerate(places):
        port = {"containerPort": 80, "hostPort": 5432, "hostIP": address, "protocol": protocol}
        add_pod(f"port{number}", "b", container={"ports": [port]})
    # Linux routes nothing that comes from ::1, so in IPv6 the node asks from its own address.
    source = either("", NODES["b"]), 0
    until(lambda: ask("b", (LOOPBACK, 5432), source=source)[0], "port0", LOOPBACK)
    for pod, kind in (("port1", TCP), ("port2", UDP)):
        reach(ALL + [pod], [(NODES["b"], 5432)], [pod], [kind])
        see("far", (NODES["b"], 5432), pod, FAR, [kind])
        see("cb", (NODES["b"], 5432), pod, ip["cb"], [kind])
    add_policy("office", {"pod": "port1"}, ingress=[{"from": block(FAR)}])
    shut(["stranger", "cb"], [(NODES["b"], 5432)], [TCP])
    reach(["far"], [(NODES["b"], 5432)], ["port1"], [TCP])


def host_port_without_an_address_is_at_all():
    both = [{"containerPort": 80, "hostPort": 5433, "protocol": one} for one in ("TCP", "UDP")]
    add_pod("anywhere", "b", container={"ports": both})
    reach(ALL + ["anywhere"], [(NODES["b"], 5433)], ["anywhere"])
    see("far", (NODES["b"], 5433), "anywhere", FAR)


# --- Policies know the client --------------------------------------------------------------------


def policies_judge_the_client_of_a_node_port():
    service = Service("sb", type="LoadBalancer")
    outer = service.node_ports + [service.balance("c")]
    for place in outer:
        see("far", place, "sb", FAR)
    admitted = block(FAR) + [{"podSelector": {"matchLabels": {"pod": "ca"}}}]
    add_policy("office", {"pod": "sb"}, ingress=[{"from": admitted}])
    shut(["stranger", "cb", "cc"], outer)
    reach(["far"], outer, ["sb"])
    for place in (service.at("a"), outer[-1]):
        see("ca", place, "sb", ip["ca"])


def block_of_node_addresses_admits_the_nodes():
    service = Service("sb")
    add_policy("hook", {"pod": "sb"}, ingress=[{"from": block(NODES["a"])}])
    shut(["c", "ca"], [service.place, (ip["sb"], 80)])
    reach(["a"], [service.place, (ip["sb"], 80)], ["sb"])


def pod_is_admitted_before_its_status_has_an_address():
    add_policy("pods", {"pod": "sb"}, ingress=[{"from": [{"podSelector": {}}]}])
    shut(["a"], [(ip["sb"], 80)], [TCP])
    attempt = f"/busybox nc -w 1 {ip['sb']} 80 </dev/null | /busybox grep -q sb"
    hook = f"until {attempt}; do /busybox sleep 0.2; done"
    lifecycle = {"postStart": {"exec": {"command": ["/busybox", "sh", "-c", hook]}}}
    add_pod("starting", "a", container={"lifecycle": lifecycle})


def cache_on_the_node_stands_in_for_a_service():
    service = Service("sb", ports=ports(8090))
    place = (service.place[0], 8090)
    reach(["ca"], [place], ["sb"])
    # What NodeLocal DNSCache does.
    on("a", "ip", "link", "add", "nodelocaldns", "type", "bridge")
    on("a", "ip", "address", "add", alone(place[0]), "dev", "nodelocaldns", *either([], ["nodad"]))
    header = either("ip", "ip6")
    rules = f"""table inet cache {{
      chain in {{ type filter hook prerouting priority raw; {header} daddr {place[0]} notrack; }}
      chain out {{ type filter hook output priority raw; {header} saddr {place[0]} notrack; }}
    }}"""
    on("a", "nft", rules)
    try:
        variables = {"NAME": "cache", "ADDRESS": place[0], "PORT": "8090"}
        container = {"env": [{"name": key, "value": value} for key, value in variables.items()]}
        add_pod("cache", "a", hostNetwork=True, container=container)
        reach(["ca"], [place], ["cache"])
        reach(["cb"], [place], ["sb"])
    finally:
        on("a", "nft", "delete table inet cache")
        on("a", "ip", "link", "delete", "nodelocaldns")
    reach(["ca"], [place], ["sb"])


def annotations_limit_bandwidth():
    for direction in ("ingress", "egress"):
        add_pod(direction, "b", annotations={f"kubernetes.io/{direction}-bandwidth": "2M"})
        for client in ("ca", "cb"):
            reach([client], [(ip[direction], 80)], [direction])
            with connect(client, (ip[direction], 80), seconds=PATIENCE) as made:
                start = time.monotonic()
                threading.Thread(target=made.sendall, args=[bytes(600_000)], daemon=True).start()
                check(len(made.makefile("rb").read(600_000)), 600_000)
                check(time.monotonic() - start > 2, True, f"600 kB take 2.4 s of {direction}")


SCENARIOS = [
    endpoints_come_and_go,
    ports_lead_to_their_own_endpoints_by_number_and_name,
    one_protocol_of_a_port_goes_and_the_other_stays,
    endpoint_sees_the_pod_that_asks_and_reaches_itself,
    endpoints_are_in_slices_that_somebody_wrote,
    endpoints_are_on_the_network_of_their_nodes,
    labels_leave_a_service_to_somebody_else,
    unready_endpoint_is_used_only_if_the_service_says_so,
    terminating_endpoint_serves_while_there_is_no_other,
    long_messages_pass,
    first_packets_of_sctp_pass_both_ways,
    node_ports_and_external_addresses_answer_everybody,
    service_changes_its_type,
    service_of_one_family_gains_and_loses_the_other,
    internal_policy_local_keeps_to_the_node,
    external_policy_local_holds_for_those_outside_alone,
    balancer_learns_which_nodes_have_endpoints,
    balancer_is_for_its_source_ranges,
    balancer_that_is_a_proxy_is_not_passed_by,
    hints_keep_connections_in_the_zone_or_on_the_node,
    clients_keep_their_endpoints_until_affinity_is_switched_off,
    affinity_ends_after_its_timeout,
    flows_of_udp_follow_the_endpoint,
    client_keeps_its_port_and_changes_the_node,
    connection_outlasts_its_endpoint_and_a_segment_beyond_its_window,
    host_ports_differ_by_address_and_protocol,
    host_port_without_an_address_is_at_all,
    policies_judge_the_client_of_a_node_port,
    block_of_node_addresses_admits_the_nodes,
    pod_is_admitted_before_its_status_has_an_address,
    cache_on_the_node_stands_in_for_a_service,
    annotations_limit_bandwidth,
]
