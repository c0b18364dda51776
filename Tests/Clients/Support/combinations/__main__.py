# SPDX-License-Identifier: Apache-2.0
"""Runs one cluster of Tests/Clients/combinations.

Arguments: the seed, the directory of Weft's programs, the cgroup for containers, and the first
process of the external machine and of each host.
"""

import os
import sys

from host import Failure, Host
from scenario import Scenario
from traffic import Traffic


def listed(counts):
    return ", ".join(f"{count:,} {name}" for name, count in sorted(counts.items()))


def show_coverage(scenario):
    print("drawn:", listed(scenario.drawn))
    titles = ["must succeed", "must fail", "may do either", "verdicts"]
    print("probed:".ljust(32) + "".join(one.rjust(14) for one in titles))
    for kind, counts in sorted(scenario.judge.probed.items()):
        columns = [f"{counts[one]:>14,}" for one in ("open", "closed", "either", "verdicts")]
        print(f"  {kind:<30}{''.join(columns)}")


def main(seed, programs, cgroup, *pids):
    traffic, hosts = Traffic(), {}
    for name, pid in zip(["outside", "a", "b", "c"], pids):
        hosts[name] = Host(name, pid, programs, cgroup)
        traffic.add(name, f"/proc/{pid}/ns/net")
    outside = hosts.pop("outside")
    released = os.environ.get("WEFT_EARLIER_WEFTD")
    scenario = Scenario(int(seed), hosts, outside, traffic)
    print(f"== seed {seed}")
    try:
        scenario.run(programs, released and os.path.dirname(os.path.abspath(released)))
    except Failure as failure:
        print(f"== seed {seed} FAILED: {failure}")
        for host in hosts.values():
            state = host.attempt("weft service ls; weft ps; weft status | grep Problem")
            print(f"--- the state of host {host.name}\n{state.stdout}", end="")
        sys.exit(1)
    finally:
        show_coverage(scenario)
    print(f"== seed {seed} passed:", listed(scenario.judge.counts))


main(*sys.argv[1:])
