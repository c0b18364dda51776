# SPDX-License-Identifier: Apache-2.0
"""Rounds of trouble for the five hosts of Tests/Clients/chaos: chaos.py SEED MINUTES.

In a round daemons are killed, stopped and upgraded, hosts are cut off, disks fill up and rules are
flushed, while containers move and policies and services change. Then all is mended. The seed
chooses what is tried; what succeeds depends on the moment.

At any time: no byte is wrong, no request arrives against a policy, no address is there twice, and
no daemon ends by itself. After each round: all that weft has acknowledged holds on all hosts, and
everybody reaches whom it may.
"""

import json
import math
import os
import random
import re
import subprocess
import sys
import time

import chaos_traffic as traffic
from chaos_traffic import GUEST_PORT, OPEN_PORT, counts, faults

HOSTS = range(1, 6)
# A container's label is its name without the number.
CONTAINERS = ["web1", "web2", "web3", "web4", "db1", "db2", "guest1", "guest2", "guest3"]
PUBLISHED_PORT = 8000
# Seconds for which anything is waited.
PATIENCE = 150

seed, minutes = int(sys.argv[1]), float(sys.argv[2])
dice = random.Random(seed)
# For draws whose number depends on timing, and which would put `dice` out of step.
random.seed(seed)
began = time.monotonic()
daemons = {}
full_disks = set()
islanders = set()
places = {}
addresses = {}
# Containers of which weft has not acknowledged where they are.
unattached = set()
# By name of a policy or service, whether it has to be there; None if weft has not acknowledged it.
promises = {}
# From when until when, in nanoseconds, no host had the policy that admits guests.
closed_to_guests = [[0, math.inf]]


def say(text):
    print(f"== {time.monotonic() - began:.0f} s: {text}")


def fail(text):
    print(f"chaos: seed {seed}: {text}", file=sys.stderr)
    os._exit(1)


def run(*command):
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def weft(host, *words, given=None, patience=20):
    """What weft prints; None unless it ends with 0."""
    try:
        result = subprocess.run(
            ["weft", *words, "--socket", f"/run/{host}.sock"],
            input=given, capture_output=True, text=True, timeout=patience)
    except subprocess.TimeoutExpired:
        return None
    return result.stdout if result.returncode == 0 else None


def look_for_faults():
    for host, daemon in daemons.items():
        if daemon.poll() is not None:
            fail(f"weftd {host} has ended by itself, with {daemon.returncode}")
    if faults:
        fail(faults[0])


def wait_for(what, is_true):
    end = time.monotonic() + PATIENCE
    while not is_true():
        look_for_faults()
        if time.monotonic() > end:
            fail(f"not within {PATIENCE} s: {what}")
        time.sleep(0.3)


# --- Traffic -------------------------------------------------------------------------------------


def role(name):
    return name.rstrip("0123456789")


def may_reach(client, server, port, moment):
    if role(server) != "db" or (role(client) == "web" and port == OPEN_PORT):
        return True
    # A request is under way for some seconds, in which the policy may come.
    is_closed = any(a < moment and time.monotonic_ns() < b for a, b in closed_to_guests)
    return role(client) == "guest" and port == GUEST_PORT and not is_closed


def judge(server, port, client, moment):
    if not may_reach(client, server, port, moment):
        faults.append(f"{client} has reached {server} at {port}, against a policy")


def ask(client, server, port, way, *more):
    """Whether the right one answers; a container's address may be another one's by then."""
    answer = way(client, (addresses[server], port), *more)
    return role(answer or "") == "web" if server == "service" else answer == server


def keep_asking(client, is_stream):
    chance = random.Random(f"{seed} {client} {is_stream}")
    servers = [name for name in CONTAINERS + ["service"] * 3 if name != client]
    while True:
        time.sleep(0.2)
        server, port = chance.choice(servers), chance.choice([OPEN_PORT, OPEN_PORT, GUEST_PORT])
        port = OPEN_PORT if server == "service" else port
        if not may_reach(client, server, port, time.monotonic_ns()):
            counts["requests against a policy"] += 1
        if is_stream:
            way, more = traffic.by_tcp, (chance.randint(1, 40_000), chance.randint(1, 200), 30)
        elif chance.random() < 0.5:
            way, more = traffic.by_tcp, (chance.randint(1, 150_000),)
        else:
            way, more = traffic.by_udp, (chance.randint(0, 4000),)
        counts["answered" if ask(client, server, port, way, *more) else "not answered"] += 1


def expect_ways(client):
    for server in CONTAINERS + ["service"]:
        if server == client or not may_reach(client, server, OPEN_PORT, 0):
            continue
        for way in (traffic.by_tcp, traffic.by_udp):
            wait_for(
                f"{client} on {places[client]} reaches {server} on {places.get(server)},"
                f" {way.__name__}", lambda: ask(client, server, OPEN_PORT, way, 3000))


# --- Trouble -------------------------------------------------------------------------------------


def start(host, *more):
    command = ["nsenter", f"--net=/run/netns/{host}", "weftd", "--config", f"/run/{host}.toml"]
    with open(f"/run/{host}.log", "a") as log:
        return subprocess.Popen([*command, *more], stderr=log)


def revive(host):
    if host not in daemons:
        daemons[host] = start(host)
        wait_for(f"weftd {host} answers", lambda: weft(host, "status"))


def kill(host):
    if daemon := daemons.pop(host, None):
        daemon.kill()
        daemon.wait()


def stop(host):
    if daemon := daemons.pop(host, None):
        daemon.terminate()
        wait_for(f"weftd {host} stops", lambda: daemon.poll() is not None)


def upgrade(host):
    if old := daemons.get(host):
        daemons[host] = start(host, "--replace", str(old.pid))
        wait_for(f"weftd {host} is replaced", lambda: old.poll() is not None)
        wait_for(f"weftd {host} answers", lambda: weft(host, "status"))


def cut_off(host):
    islanders.add(host)
    run("ip", "link", "set", f"to{host}", "master", "island")


def fill_disk(host):
    full_disks.add(host)
    with open(f"/run/disk{host}/filling", "ab", buffering=0) as file:
        try:
            while True:
                file.write(bytes(1 << 20))
        except OSError:
            pass


def flush_rules(host):
    run("nsenter", f"--net=/run/netns/{host}", "nft", "flush", "ruleset")


def mend():
    while islanders:
        run("ip", "link", "set", f"to{islanders.pop()}", "master", "wire")
    while full_disks:
        os.remove(f"/run/disk{full_disks.pop()}/filling")
    for host in HOSTS:
        revive(host)


# --- Changes -------------------------------------------------------------------------------------


def addresses_in(name):
    links = json.loads(run("ip", "-4", "-json", "-netns", name, "address"))
    return [one["local"] for link in links for one in link.get("addr_info", [])
            if one["local"].startswith("10.32.")]


def attach(name, host, *address):
    places[name] = host
    result = weft(host, "attach", "--netns", name, "--label", f"app={role(name)}", *address,
                  patience=5)
    if result is None:
        unattached.add(name)
        return False
    unattached.discard(name)
    addresses[name] = result.split()[0]
    expect_unique_addresses([])
    return True


def move_container(host, choice, keeps_address=False):
    name = choice.choice(CONTAINERS)
    if name in unattached or host not in daemons or places[name] not in daemons:
        return
    if weft(places[name], "detach", "--netns", name) is None:
        unattached.add(name)
        return
    if attach(name, host, *([f"{addresses[name]}/26"] if keeps_address else [])):
        say(f"    {name} has {addresses[name]}")
        counts["moves"] += 1


def policy(name, about, clients, port):
    def selector(app):
        return {"matchLabels": {"app": app}}

    ports = [{"port": port, "protocol": protocol} for protocol in ("TCP", "UDP")]
    return json.dumps({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": name},
        "spec": {"podSelector": selector(about),
                 "ingress": [{"from": [{"podSelector": selector(clients)}], "ports": ports}]}})


def promise(name, is_there, result):
    promises[name] = None if result is None else is_there
    counts["changes not acknowledged" if result is None else "changes acknowledged"] += 1


def change_policies(host, choice):
    known = [name for name, is_there in promises.items() if is_there and name.startswith("rule-")]
    if len(known) > 5:
        name = choice.choice(known)
        promise(name, False, weft(host, "policy", "rm", name))
    else:
        name = f"rule-{len(promises)}"
        text = policy(name, "nobody", "web", 1)
        promise(name, True, weft(host, "policy", "apply", "-", given=text))


def change_services(host, choice):
    known = [name for name, is_there in promises.items() if is_there and name.startswith("extra-")]
    if len(known) > 2:
        name = choice.choice(known)
        promise(name, False, weft(host, "service", "rm", name))
    else:
        name = f"extra-{len(promises)}"
        words = ["service", "create", name, "--port", "80", "--replica", "app=nobody"]
        promise(name, True, weft(host, *words, patience=5))


def toggle_guests(host):
    if closed_to_guests[-1][1] == math.inf:
        closed_to_guests[-1][1] = time.monotonic_ns()
        text = policy("guests", "db", "guest", GUEST_PORT)
        wait_for("guests are admitted", lambda: weft(host, "policy", "apply", "-", given=text))
        promises["guests"] = True
    else:
        wait_for("guests are shut out", lambda: weft(host, "policy", "rm", "guests") is not None)
        promises["guests"] = False


# --- What has to hold ----------------------------------------------------------------------------


def listed(host):
    """The policies and services that a host lists, the latter with their addresses."""
    names = dict.fromkeys(re.findall(r"default/([\w-]+)", weft(host, "policy", "ls") or ""))
    services = weft(host, "service", "ls") or ""
    return names | dict(re.findall(r"^(service|extra-\d+)\s.*?(10\.32\.0\.\d+)", services, re.M))


def expect_unique_addresses(services):
    holders = {}
    pairs = [(name, address) for name in CONTAINERS + [str(host) for host in HOSTS]
             for address in addresses_in(name)]
    for name, address in pairs + services:
        if holders.setdefault(address, name) != name:
            fail(f"{name} and {holders[address]} both have {address}")


def expect_promises():
    wrong = []

    def agree():
        lists = [listed(host) for host in HOSTS]
        wrong[:] = [f"{name} on {host}" for host, known in zip(HOSTS, lists)
                    for name, is_there in promises.items()
                    if (name in known) != (name in lists[0] if is_there is None else is_there)]
        return not wrong

    wait_for(wrong, agree)
    known = listed(1)
    # What a host lists may still be lost with a daemon, unless it was acknowledged.
    for name in [name for name in known if promises.get(name, True) is None]:
        kind = "service" if name.startswith("extra-") else "policy"
        promise(name, False, weft(1, kind, "rm", name))
    expect_unique_addresses([(name, address) for name, address in known.items() if address])
    if promises.get("guests") is False and closed_to_guests[-1][1] != math.inf:
        closed_to_guests.append([time.monotonic_ns() + 10**9, math.inf])


def expect_connections():
    for host in HOSTS:
        wait_for(
            f"host {host} is connected with all",
            lambda: (weft(host, "status", "connections") or "").count("established") == 4)


def expect_order():
    expect_connections()
    for name in sorted(unattached):
        wait_for(
            f"{name} is attached",
            lambda: (weft(places[name], "detach", "--netns", name), attach(name, places[name]))[1])
    for name in CONTAINERS:
        if addresses_in(name) != [addresses[name]]:
            fail(f"{name} was given {addresses[name]}, and has {addresses_in(name)}")
    expect_promises()
    for host in HOSTS:
        wait_for(
            f"host {host} knows the names of containers",
            lambda: all(weft(host, "dns-lookup", name) == addresses[name] + "\n"
                        for name in random.sample(CONTAINERS, 3)))
        wait_for(
            f"the published port of host {host} answers",
            lambda: traffic.by_tcp("world", (f"192.0.2.{host}", PUBLISHED_PORT), 3000))
    for thread in [traffic.spawn(expect_ways, name, namespace=name) for name in CONTAINERS]:
        thread.join()
    look_for_faults()


# --- Rounds --------------------------------------------------------------------------------------


def begin():
    for host in HOSTS:
        revive(host)
    expect_connections()
    text = policy("db", "db", "web", OPEN_PORT)
    promise("db", True, weft(1, "policy", "apply", "-", given=text))
    for name in CONTAINERS:
        run("ip", "netns", "add", name)
    for number, name in enumerate(CONTAINERS):
        wait_for(f"{name} is attached", lambda: attach(name, 1 + number % 5))
    promise("service", True, weft(
        2, "service", "create", "service", "--port", str(OPEN_PORT), "--port", f"{OPEN_PORT}/udp",
        "--replica", "app=web", "--check", "tcp", "--publish", f"{PUBLISHED_PORT}:{OPEN_PORT}"))
    if not (promises["db"] and promises["service"]):
        fail("the first policy or service is refused")
    expect_promises()
    addresses["service"] = listed(1)["service"]
    for name in CONTAINERS:
        traffic.serve(name, judge)
        for is_stream in (False, True):
            traffic.spawn(keep_asking, name, is_stream, namespace=name)
    expect_order()


TROUBLES = [kill, kill, stop, revive, upgrade, cut_off, cut_off, fill_disk, flush_rules]
CHANGES = [move_container, move_container, change_policies, change_policies, change_services]


def play_round():
    # Its last owner would give an address out again that nobody can claim from it meanwhile.
    move_container(dice.choice(HOSTS), random.Random(dice.random()), keeps_address=True)
    if dice.random() < 0.5:
        toggle_guests(dice.choice(HOSTS))
    for _ in range(dice.randint(6, 14)):
        deed, host = dice.choice(TROUBLES + CHANGES * 2), dice.choice(HOSTS)
        say(f"{deed.__name__.replace('_', ' ')}, host {host}")
        deed(host, *([random.Random(dice.random())] if deed in CHANGES else []))
        time.sleep(dice.choice([0, 0, 0.2, 1, 1, 3, 10]))
        look_for_faults()
    mend()
    mended = time.monotonic()
    expect_order()
    counts["rounds"] += 1
    say(f"all is mended, and in order {time.monotonic() - mended:.0f} s later")


say(f"seed {seed}")
begin()
while time.monotonic() < began + 60 * minutes or not counts["rounds"]:
    play_round()
say(", ".join(f"{count:,} {what}" for what, count in sorted(counts.items())))
if not counts["requests against a policy"] or not counts["bytes checked"]:
    fail("there was no traffic to judge")
