# SPDX-License-Identifier: Apache-2.0
"""Compares the model with real connections, `weft policy test` and `weft why`.

A change may take `PATIENCE` to reach all hosts, so differences are retried. A restart changes
nothing in the model, so it must never let a denied connection through or select a dead replica.
"""

import collections
import random
import time
from ipaddress import ip_network
from itertools import permutations

from host import PATIENCE, SUPPORT, Failure, wait_for
from model import ADDRESS_RANGE, Endpoint, dual_stack
from traffic import SILENCE, Attempt

BALANCED_PATHS = ("service", "published", "published to Docker", "private port")
ATTEMPTS_PER_SERVICE = 4
# For each path: connections kept open across the next change, and questions for each command.
KEPT_COUNT, QUESTION_COUNT = 6, 2


def is_leak(attempt, expected):
    return attempt.server is not None and attempt.server not in expected[attempt.probe].servers


def difference(title, attempts, expected):
    lines = []
    for probe, attempt in sorted({one.probe: one for one in attempts}.items()):
        servers = " or ".join(sorted(expected[probe].servers)) or "no server"
        lines.append(f"  {probe}: {attempt}; expected {servers}")
    return Failure("\n".join([f"{title} ({len(lines)}):", *lines[:12]]))


class StaleAddresses(Exception):
    """A host has taken or given back an address since the expectations were computed."""


class Judge:
    def __init__(self, model, hosts, traffic, seed):
        self.model, self.hosts, self.traffic = model, hosts, traffic
        # Not the scenario's generator, whose draws must not depend on timing.
        self.random = random.Random(seed)
        self.kept = []
        # Pairs of a command and a path. A wrong verdict changes no state, so the scenario goes on.
        self.wrong_verdicts = set()
        self.counts = collections.Counter()
        # By kind of probe, and then by what was expected.
        self.probed = collections.defaultdict(collections.Counter)

    def check(self, after_restart=False):
        for rounds_left in reversed(range(10)):
            try:
                return self.compare(self.expectations(), after_restart)
            except StaleAddresses as host:
                if not rounds_left:
                    raise Failure(f"the addresses of host {host} keep changing")

    def compare(self, expected, after_restart):
        if not after_restart:
            # Alone at first, because other traffic would fill the hosts' neighbour caches.
            published = {probe: expected[probe] for probe in expected if probe.path == "published"}
            self.check_new_connections(published, after_restart)
        self.check_new_connections(expected, after_restart)
        self.confirm_gateways()
        self.check_kept_connections(expected)
        self.check_commands(expected)
        self.keep_connections(expected)
        for probe, one in expected.items():
            self.count(probe, "open" if one.must_succeed else "either" if one.servers else "closed")

    def count(self, probe, column):
        self.probed[probe.path][column] += 1
        ends = [self.model.containers.get(name) for name in (probe.client, probe.target)]
        if any(end and end.way == "podman" for end in ends):
            self.probed["any path, from or to podman"][column] += 1

    def expectations(self):
        for name in self.model.running_hosts():
            required = self.model.required_subnets(name)
            wait_for(f"host {name} exposes itself in {required}",
                     lambda: required <= self.find_gateways(name))
        return self.model.expectations()

    def find_gateways(self, name):
        """Records the overlay addresses that a host's kernel shows, and returns their subnets."""
        addresses = self.hosts[name].addresses()
        subnets = {one for one in addresses if ip_network(one).subnet_of(ip_network(ADDRESS_RANGE))}
        self.model.gateways = {key: one for key, one in self.model.gateways.items()
                               if one.host != name or one.subnet in subnets}
        for subnet in sorted(subnets):
            self.model.gateways[name, subnet] = Endpoint(
                name, name, subnet, dual_stack(addresses[subnet]))
        return subnets

    def confirm_gateways(self):
        before = dict(self.model.gateways)
        for name in self.model.running_hosts():
            self.find_gateways(name)
            if self.model.gateways != before:
                raise StaleAddresses(name)

    def sample(self, probes, count):
        """Draws up to `count` probes of each path."""
        by_path = collections.defaultdict(list)
        for probe in probes:
            by_path[probe.path].append(probe)
        return [probe for group in by_path.values()
                for probe in self.random.sample(group, min(count, len(group)))]

    # --- New connections -------------------------------------------------------------------------

    def connect(self, probes, expected, seconds):
        """Tries the probes, and returns the attempts that differ from the model."""
        for host in self.hosts.values():
            if host.daemon and not host.is_running(host.daemon):
                raise Failure(f"weftd on {host.name} exited")
        for container in self.model.containers.values():
            if container.lists_domain_names() and self.hosts[container.host].daemon:
                self.hosts[container.host].resolve_domain_names(container)
        required, others = [], []
        for probe in probes:
            for _ in range(ATTEMPTS_PER_SERVICE if probe.path in BALANCED_PATHS else 1):
                (required if expected[probe].must_succeed else others).append(Attempt(probe))
        self.traffic.exchange(required, others, seconds)
        for attempt in required + others:
            attempt.close()
            self.counts["answered" if attempt.is_answered else "unanswered"] += 1
        return ([one for one in required if not one.is_answered]
                + [one for one in required + others if is_leak(one, expected)])

    def check_denied_connections(self, ignored_client=None):
        """The only check that also holds while a daemon is down or being replaced."""
        expected = self.model.expectations()
        denied = [probe for probe in expected
                  if not expected[probe].servers and probe.client != ignored_client]
        self.reject_leaks(self.connect(denied, expected, 0), expected)

    def reject_leaks(self, attempts, expected):
        if leaks := [one for one in attempts if is_leak(one, expected)]:
            raise difference("a restart let denied connections through", leaks, expected)

    def check_new_connections(self, expected, after_restart):
        deadline, seconds = time.monotonic() + PATIENCE, 0.4
        # Repeated in every round, since a failure proves nothing before the other paths work.
        denied = {probe for probe in expected if not expected[probe].must_succeed}
        pending, suspects = set(expected), set()
        while wrong := self.connect(sorted(pending | denied), expected, seconds):
            self.confirm_gateways()
            pending = {one.probe for one in wrong}
            if after_restart:
                self.reject_leaks(wrong, expected)
                suspects = self.check_balancing(wrong, suspects, expected)
                if suspects:
                    pending = set(expected)
            if time.monotonic() > deadline:
                raise difference("connections differ from the model", wrong, expected)
            time.sleep(seconds / 2)
            seconds = min(2 * seconds, 6)

    def check_balancing(self, wrong, suspects, expected):
        """Fails if a service loses connections in two rounds in which all direct ones succeed.

        The direct connections show that neither the restart nor the machine's load is the cause.
        """
        if any(one.probe.path not in BALANCED_PATHS for one in wrong):
            return set()
        if again := [one for one in wrong if one.probe in suspects]:
            raise difference("after a restart, a service with healthy replicas fails", again,
                             expected)
        return {one.probe for one in wrong if one.probe.path == "service"}

    def check_forged_frames(self, outside):
        """The external machine sends frames in clear to the mesh's ports, in each host's name."""
        for sender, receiver in permutations(self.model.containers.values(), 2):
            if sender.host != receiver.host and sender.subnet == receiver.subnet:
                ends = [self.hosts[one.host].describe(one) for one in (sender, receiver)]
                family = self.model.underlay_family
                ends[:0] = [self.model.outside.addresses[family],
                            self.model.underlay[receiver.host][family], "forged"]
                outside.run(f"python3 -S {SUPPORT}/forge_frames.py {' '.join(ends)}")
                self.counts["forged frames"] += 2
        time.sleep(SILENCE)
        if self.traffic.forgeries:
            raise Failure(f"forged frames were delivered: {self.traffic.forgeries}")

    # --- Established connections -----------------------------------------------------------------

    def keep_connections(self, expected):
        probes = [one for one in expected if one.protocol == "tcp" and expected[one].must_succeed]
        attempts = [Attempt(probe) for probe in self.sample(probes, KEPT_COUNT)]
        self.traffic.exchange(attempts, [], 3)
        self.kept += attempts
        self.close_connections(lambda one: not one.is_answered)

    def close_connections(self, condition):
        for attempt in [one for one in self.kept if condition(one)]:
            attempt.close()
            self.kept.remove(attempt)

    def forget(self, name):
        self.close_connections(lambda one: name in (one.probe.client, one.server))

    def check_kept_connections(self, expected):
        """An established connection lasts while it is allowed, and stalls once it is denied."""
        self.close_connections(lambda one: one.probe not in expected)
        allowed = [one for one in self.kept if one.server in expected[one.probe].servers]
        denied = [one for one in self.kept
                  if one not in allowed and one.probe.path not in BALANCED_PATHS]
        self.traffic.exchange(allowed, denied, PATIENCE)
        wrong = [one for one in allowed if not one.is_answered]
        wrong += [one for one in denied if one.server]
        if wrong:
            self.confirm_gateways()
            raise difference("established connections differ from the model", wrong, expected)
        self.counts["kept across a change"] += len(allowed)
        self.close_connections(lambda one: one not in allowed or self.random.random() < 0.5)

    # --- What Weft says --------------------------------------------------------------------------

    def check_commands(self, expected):
        for probe in self.sample([one for one in expected if expected[one].hosts], QUESTION_COUNT):
            expectation = expected[probe]
            client, target = expectation.source, probe.address
            if ":" not in target and self.random.random() < 0.5:
                named = self.model.containers | self.model.services
                client = probe.client if probe.client in named else client
                if probe.path in ("overlay", "service") and probe.target in named:
                    target = probe.target
                if probe.path in ("import of a device", "import of a port"):
                    target = probe.target
            host = self.hosts[self.random.choice(expectation.hosts)]
            for name, verdict in ("policy test", expectation.policy_test), ("why", expectation.why):
                if verdict is not None and (name, probe.path) not in self.wrong_verdicts:
                    command = f"weft {name} {client} {target} {probe.port}/{probe.protocol}"
                    if not self.exits_with(0 if verdict else 2, host, command, probe, expected):
                        self.wrong_verdicts.add((name, probe.path))

    def exits_with(self, status, host, command, probe, expected):
        deadline = time.monotonic() + PATIENCE
        while (result := host.attempt(command)).returncode != status:
            self.confirm_gateways()
            if time.monotonic() > deadline:
                print(f"WRONG: `{command}` on {host.name} exits with {result.returncode} instead"
                      f" of {status} ({probe}):\n{result.stdout}{result.stderr}", end="")
                return False
            # `weft why` also reports the last connection, which may predate the change.
            self.connect([probe], expected, 3)
            time.sleep(1)
        self.counts["verdicts"] += 1
        self.count(probe, "verdicts")
        return True
