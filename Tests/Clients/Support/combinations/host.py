# SPDX-License-Identifier: Apache-2.0
"""A machine of hosts.sh, operated with the commands that a user would type."""

import itertools
import json
import os
import re
import subprocess
import time
from ipaddress import ip_interface, ip_network

from model import (
    ADDRESS_RANGE, DOMAIN_NAMES, LAN_INTERFACE, PORTS, REPLICA_PORT, SERVICE_PORT, dual_stack)

PATIENCE = int(os.environ.get("WEFT_CHAOS_PATIENCE", 120))
SUPPORT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
NAMESPACE_WAYS = ["namespace", "namespace with bridge", "cni"]
DOCKER_WAYS = ["docker proxy", "docker network", "docker attach"]
# The program that runs the containers of each way, if there is one.
RUNTIMES = dict.fromkeys(DOCKER_WAYS, "docker") | {"podman": "podman"}


class Failure(Exception):
    pass


def wait_for(description, condition):
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise Failure(f"timed out waiting until {description}")
        time.sleep(0.3)
    return result


def pod_selector(selector):
    return {
        "all": {},
        "app": {"matchLabels": {"app": selector.value}},
        "other apps": {
            "matchExpressions": [{"key": "app", "operator": "NotIn", "values": [selector.value]}]},
        "name": {"matchNames": [selector.value]},
    }[selector.kind]


def policy_peer(selector):
    if selector.kind != "block":
        return {"podSelector": pod_selector(selector)}
    excluded = [f"{selector.excluded}/32"] if selector.excluded else []
    return {"ipBlock": {"cidr": selector.value, "except": excluded}}


def label_entry(rule):
    peer = rule.peers[0].value if rule.peers else "*"
    ports = "".join(f":{port}/{protocol}" for port, protocol in rule.ports)
    return (f"[{peer}]" if ":" in peer else peer) + ports


def label_options(container):
    keys = {"ingress": "weft.allow", "egress": "weft.egress"}
    return "".join(f" --label '{keys[direction]}={','.join(map(label_entry, rules)) or 'none'}'"
                   for direction, rules in container.label_rules.items())


class Host:
    def __init__(self, name, pid, programs, cgroup):
        self.name, self.pid, self.programs, self.cgroup = name, pid, programs, cgroup
        self.root = f"/proc/{pid}/root"
        self.has_docker = self.has_podman_image = self.has_ipv6 = False
        self.docker_networks = set()
        # By subnet.
        self.podman_networks = {}
        # The subnet of the network `shop`.
        self.named_subnet = None
        self.docker_ports = itertools.count(9000)
        self.bridge_port_count = 0
        self.daemon = None

    def attempt(self, script, given=""):
        command = ["nsenter", "-t", self.pid, "-n", "-m", "-p", "-u", "-i", "sh", "-ec", script]
        return subprocess.run(
            command, input=given, capture_output=True, text=True, timeout=PATIENCE + 60,
            env=os.environ | {"PATH": f"{self.programs}:{os.environ['PATH']}"})

    def succeeds(self, script):
        return self.attempt(script).returncode == 0

    def run(self, script, given=""):
        result = self.attempt(script, given)
        if result.returncode != 0:
            raise Failure(f"on host {self.name}: {script}\n{result.stdout}{result.stderr}")
        return result.stdout.strip()

    def addresses(self, namespace="/proc/1/ns/net"):
        """Returns the IPv4 addresses in a namespace, by subnet."""
        links = json.loads(self.run(f"nsenter --net={namespace} ip -4 -json address"))
        return {str(ip_interface((one["local"], one["prefixlen"])).network): one["local"]
                for link in links for one in link["addr_info"]}

    def connect_device(self, own, device):
        """Gives the host a LAN with one machine, and returns the path of its namespace."""
        name = device.name
        self.run(f"""ip netns add {name}
            ip link add {LAN_INTERFACE} up type veth peer name eth0 netns {name}
            ip -n {name} link set eth0 up
            ip netns exec {name} ethtool -K eth0 tx off tso off gso off""")
        for family, suffix in (4, "/24"), (6, "/64 nodad"):
            self.run(f"""ip address add {own[family]}{suffix} dev {LAN_INTERFACE}
                ip -n {name} address add {device.addresses[family]}{suffix} dev eth0
                ip -n {name} route add default via {own[family]}""")
        return f"{self.root}/run/netns/{name}"

    # --- The daemon ------------------------------------------------------------------------------

    def launch(self, command="weft launch", given=""):
        self.install_netavark_plugin()
        self.run(command, given)
        self.daemon = self.run("pgrep --newest --exact weftd")

    def install_netavark_plugin(self):
        self.run(f"ln -sf {self.programs}/weft /run/netavark/weft")

    def connection_count(self):
        return self.run("weft status connections").count("established")

    def is_running(self, pid):
        return os.path.exists(f"{self.root}/proc/{pid}")

    def kill(self, signal):
        pid, self.daemon = self.daemon, None
        self.run(f"kill -{signal} {pid}")
        wait_for(f"weftd on {self.name} exits", lambda: not self.is_running(pid))

    def upgrade(self, programs, meanwhile):
        old, self.programs = self.daemon, programs
        self.install_netavark_plugin()
        self.daemon = self.run(f"""setsid weftd --config /etc/weft/weft.toml --replace {old} \
            >>/var/lib/weft/weftd.log 2>&1 & echo $!""")
        meanwhile()
        wait_for(f"weftd on {self.name} is replaced",
                 lambda: not self.is_running(old) and self.succeeds("weft status"))

    # --- Containers ------------------------------------------------------------------------------

    def attach(self, container, address=None):
        """Starts a container, fills in its addresses, and returns the path of its namespace."""
        name, subnet = container.name, container.subnet
        wanted = f"{address}/{ip_network(subnet).prefixlen}" if address else f"net:{subnet}"
        if container.way in DOCKER_WAYS:
            self.run_in_docker(container, wanted)
            return self.inspect(container)
        if container.way == "podman":
            self.run_in_podman(container)
            return self.inspect(container)
        self.run(f"ip netns add {name}; ip -n {name} link set lo up")
        if container.way == "cni":
            self.call_cni("ADD", container)
            self.run(f"weft label /run/netns/{name} app={container.app}")
            container.routed_families = (4, 6)
            return self.inspect(container)
        if container.way == "namespace with bridge":
            self.connect_to_bridge(container)
        isolation = "--isolation" if container.is_isolated else "--no-isolation"
        command = f"weft attach --netns {name} --label app={container.app} {isolation} {wanted}"
        if address:
            # The address of a container that exited stays reserved for a while.
            wait_for(f"{command} succeeds", lambda: self.succeeds(command))
        else:
            self.run(command)
        return self.inspect(container)

    def inspect(self, container):
        namespace = f"/run/netns/{container.name}"
        if runtime := RUNTIMES.get(container.way):
            pid = self.run(f"{runtime} inspect -f '{{{{.State.Pid}}}}' {container.name}")
            namespace = f"/proc/{pid}/ns/net"
        container.namespace = namespace
        container.addresses = dual_stack(wait_for(
            f"{container.name} has an address in {container.subnet}",
            lambda: self.addresses(namespace).get(container.subnet)))
        if container.way in DOCKER_WAYS:
            container.bridge_addresses = {
                4: one for one in self.addresses(namespace).values() if one.startswith("172.")}
        return self.root + namespace

    def describe(self, container):
        """Returns a container as forge_frames.py takes it."""
        router = json.loads(self.run("weft report"))["Router"]
        own = next(peer for peer in router["Peers"] if peer["Name"] == router["Name"])
        links = json.loads(self.run(f"nsenter --net={container.namespace} ip -json address"))
        mac = next(link["address"] for link in links for one in link["addr_info"]
                   if one.get("local") == container.addresses[4])
        return f"{own['Name']},{own['ShortID']},{mac},{container.addresses[4]}"

    def resolve_domain_names(self, container):
        """Each query may fail, because the container may not list the name."""
        self.attempt("; ".join(
            f"timeout 3 nsenter --net={container.namespace} --mount={container.namespace[:-3]}mnt"
            f" /busybox nslookup -type=a {name}. || true" for name in DOMAIN_NAMES))

    def create_named_network(self):
        """Returns the subnet that the cluster has chosen."""
        self.named_subnet = self.create_podman_network("shop", "-o name=shop")
        return self.named_subnet

    def remove(self, container):
        if container.way in DOCKER_WAYS:
            self.run(f"docker rm -f {container.name}")
            return
        if container.way == "podman":
            self.run(f"podman rm -f -t 0 {container.name}")
            return
        if container.way == "cni":
            self.call_cni("DEL", container)
        else:
            self.run(f"weft detach --netns {container.name}")
        self.run(f"ip netns delete {container.name}")

    def call_cni(self, command, container):
        name = container.name
        self.run(
            f"CNI_COMMAND={command} CNI_CONTAINERID=id-{name} CNI_NETNS=/run/netns/{name}"
            f" CNI_IFNAME=eth0 CNI_PATH={self.programs} CNI_ARGS=K8S_POD_NAME={name} weft-cni",
            json.dumps({"cniVersion": "1.0.0", "name": "weft", "type": "weft-cni",
                        "ipam": {"subnet": container.subnet}, "isolated": container.is_isolated}))

    def connect_to_bridge(self, container):
        if self.bridge_port_count == 0:
            self.run("""ip link add side up address 02:00:00:00:02:01 type bridge mcast_snooping 0
                ip address add 198.51.100.254/24 dev side
                ip address add fd00:5::254/64 dev side nodad
                iptables -A FORWARD -i side -o side -j ACCEPT
                ip6tables -A FORWARD -i side -o side -j ACCEPT""")
        self.bridge_port_count += 1
        name, number = container.name, self.bridge_port_count
        container.bridge = "side"
        container.bridge_addresses = {4: f"198.51.100.{number}", 6: f"fd00:5::{number}"}
        self.run(f"""ip link add side{number} up master side type veth peer name eth1 netns {name}
            ip -n {name} address add {container.bridge_addresses[4]}/24 dev eth1
            ip -n {name} address add {container.bridge_addresses[6]}/64 dev eth1 nodad
            ip -n {name} link set eth1 up""")

    def start_docker(self):
        self.run(f"""setsid --fork dockerd --storage-driver vfs --cgroup-parent {self.cgroup} \
            --exec-opt native.cgroupdriver=cgroupfs >/var/log/dockerd.log 2>&1""")
        wait_for(f"Docker on {self.name} responds", lambda: self.succeeds("docker version"))
        self.run("tar -c -C /bin busybox | docker import - box")
        self.has_docker = True

    def run_in_docker(self, container, wanted):
        if not self.has_docker:
            self.start_docker()
        container.docker_port = next(self.docker_ports)
        arguments = (f"-d --name {container.name} --label app={container.app}"
                     f"{label_options(container)}"
                     f" -p {container.docker_port}:{PORTS[0][0]} box /busybox sleep 7200")
        container.bridge, container.routed_families = "docker0", (4,)
        if container.way == "docker proxy":
            self.run(f"eval $(weft env); docker run -e WEAVE_CIDR={wanted} {arguments}")
        elif container.way == "docker attach":
            self.run(f"docker run {arguments}; weft attach {wanted} {container.name}")
        else:
            network = f"net-{ip_network(container.subnet)[0]}"
            if network not in self.docker_networks:
                subnet = "" if container.subnet == ADDRESS_RANGE else f"--subnet {container.subnet}"
                if container.subnet == self.named_subnet:
                    subnet = "--ipam-opt name=shop"
                self.run(f"docker network create -d weft --ipam-driver weft {subnet} {network}")
                self.docker_networks.add(network)
            self.run(f"docker run --network {network} {arguments}")
            container.bridge = "docker_gwbridge"

    def create_podman_network(self, name, options):
        self.run(f"podman network create -d weft {options} --ipv6={self.has_ipv6} {name}")
        subnet = json.loads(self.run(f"podman network inspect {name}"))[0]["subnets"][0]["subnet"]
        self.podman_networks[subnet] = name
        return subnet

    def run_in_podman(self, container):
        subnet, port = container.subnet, container.podman_port
        if not self.has_podman_image:
            self.run("tar -c -C /bin busybox | podman import -q - box")
            self.has_podman_image = True
        if subnet not in self.podman_networks:
            self.create_podman_network(f"net-{ip_network(subnet)[0]}", f"--subnet {subnet}")
        ports = f"-p {port}:{REPLICA_PORT} -p {port}:{REPLICA_PORT}/udp" if port else ""
        self.run(f"podman run -d --pull never --cgroup-parent {self.cgroup} --name {container.name}"
                 f" --network {self.podman_networks[subnet]}:label.app={container.app}"
                 f"{label_options(container)} {ports} box /busybox sleep 7200")
        container.routed_families = (4, 6)

    # --- Policies and services -------------------------------------------------------------------

    def apply_policy(self, name, policy):
        peers_key = "from" if policy.direction == "ingress" else "to"
        rules = [
            {peers_key: [policy_peer(peer) for peer in rule.peers],
             "ports": [{"port": port, "protocol": kind.upper()} for port, kind in rule.ports]}
            for rule in policy.rules]
        self.run("weft policy apply -", json.dumps({
            "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
            "metadata": {"name": name},
            "spec": {"podSelector": pod_selector(policy.subject),
                     "policyTypes": [policy.direction.title()], policy.direction: rules}}))

    def create_service(self, service):
        options = (f"--address net:{service.subnet} --replica app={service.app}"
                   f" --balance {service.balance} --mode {service.mode}"
                   f" --check {'tcp --interval 1' if service.is_checked else 'none'}")
        for suffix in ("", "/udp"):
            options += f" --port {SERVICE_PORT}:{REPLICA_PORT}{suffix}"
            for port in filter(None, [service.published_port, service.private_port]):
                options += f" --publish '{port}:{SERVICE_PORT}{suffix}'"
        self.run(f"weft service create {service.name} {options}")
        service.addresses = dual_stack(wait_for(
            f"{service.name} resolves",
            lambda: self.attempt(f"weft dns-lookup {service.name}").stdout.strip()))

    def create_export(self, export, address):
        self.run(f"weft service export {export.name} --port '{export.private_port}'"
                 f"{' --udp' if export.protocol == 'udp' else ''} {address}:{REPLICA_PORT}")

    def create_import(self, one, address, network):
        command = f"weft service import {one.name} {address}"
        if one.port:
            number, protocol = one.port
            command += f":{REPLICA_PORT} --port {number}{' --udp' if protocol == 'udp' else ''}"
        if not network:
            self.run(command)
            return
        self.run(f"{command} --network {network}")
        row = re.compile(rf"^{one.name} +\S+ +([0-9.]+).* active", re.MULTILINE)
        one.addresses = {4: wait_for(f"{one.name} is active",
                                     lambda: row.search(self.run("weft service ls")))[1]}
