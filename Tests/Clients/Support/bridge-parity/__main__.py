# SPDX-License-Identifier: Apache-2.0
"""Runs one part of Tests/Clients/bridge-parity.

Arguments: the part, its seeds, a folder for files, and NAME=PID for each machine's first process.
"""

import os
import sys
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor

import reports
from deployment import Deployment
from differences import RULES, check_manual
from drawing import FEATURES, draw
from judge import Judge, survey_bridge
from machine import COMPOSE, Failure, Machine, in_parallel
from model import Site
from survey import Answers, questions_about
from upgrade import check_upgrade

LAYOUTS = {"bridge": ["bridge"], "one host": ["single"], "two hosts": ["a", "b"]}
SETTINGS = ["WEFT_DOCKER", "WEFT_COMPOSE", "WEFT_PARITY_WITHOUT", "WEFT_EARLIER_WEFTD", "WEFT_SOAK"]


def version(text: str) -> list[int]:
    return [int(number) for number in text.removeprefix("v").split(".")[:2]]


class Run:
    def __init__(self, part: str, folder: str, machines: dict[str, Machine]) -> None:
        self.part, self.folder, self.machines = part, folder, machines
        self.hosts = [machines[name] for names in LAYOUTS.values() for name in names]
        self.counts: Counter[str] = Counter()
        self.omitted = set(filter(None, os.environ.get("WEFT_PARITY_WITHOUT", "").split(",")))
        if unknown := self.omitted - set(FEATURES):
            raise Failure(f"WEFT_PARITY_WITHOUT has {unknown}; it accepts {', '.join(FEATURES)}")
        docker = self.hosts[0].docker("GET", "/version")["Version"]
        compose = self.hosts[0].run(COMPOSE, "version", "--short").strip()
        print(f"Docker {docker}, Compose {compose}")
        if version(docker) < [28, 1] or version(compose) < [2, 36]:
            self.omitted |= {"gw_priority", "interface_name"}

    def deployments(self, site: Site) -> list[Deployment]:
        return [Deployment(site, title, [self.machines[name] for name in names],
                           self.machines["switch"], self.folder)
                for title, names in LAYOUTS.items()]

    def check_bridge(self, bridge: Deployment) -> Answers:
        bridge.start()
        return survey_bridge(bridge, questions_about(bridge.site))

    def check_weft(self, deployment: Deployment, oracle: Future[Answers]) -> Counter[str]:
        if self.part == "labels":
            # Discards the flows of the last seed, and starts recording.
            for machine in deployment.machines:
                machine.run("weft", "flows", "--stop")
                machine.run("weft", "flows")
        deployment.start()
        judge = Judge(deployment, oracle.result())
        checks: list[Callable[[Judge], Counter[str]]] = [Judge.check, reports.check_problems]
        if self.part == "labels":
            checks[1:1] = [reports.check_flows, reports.check_commands]
        counts: Counter[str] = Counter()
        failures = []
        for check in checks:
            try:
                counts += check(judge)
            except Failure as failure:
                failures.append(str(failure))
        if failures:
            raise Failure("\n".join(failures))
        return counts

    def check_seed(self, seed: int) -> bool:
        site, start = draw(seed, self.part == "labels", self.omitted), time.monotonic()
        bridge, *others = self.deployments(site)
        failures = []
        with ThreadPoolExecutor(len(LAYOUTS)) as pool:
            oracle = pool.submit(self.check_bridge, bridge)
            for one, result in [(one, pool.submit(self.check_weft, one, oracle)) for one in others]:
                try:
                    self.counts += result.result()
                except Failure as failure:
                    failures.append(f"on {one.title}: {failure}")
        in_parallel(Machine.remove_containers_and_networks, self.hosts)
        print(f"seed {seed} {'FAILED' if failures else 'passed'}:",
              f"{sum(len(one.hosts) for one in site.services)} containers,",
              f"{time.monotonic() - start:.1f} s")
        if failures:
            print(*failures, site, sep="\n", end="")
            print(f"repeat with: {command(self.part, str(seed))}")
        return not failures


def command(part: str, seeds: str) -> str:
    settings = [f"{name}={os.environ[name]}" for name in SETTINGS if name in os.environ]
    return " ".join([*settings, f"Tests/Clients/bridge-parity {part}:{seeds}"])


def main(part: str, given: str, folder: str, *processes: str) -> None:
    if part == "manual":
        return check_manual()
    first, _, last = given.partition("-")
    seeds = range(int(first), int(last or first) + 1)
    run = Run(part, folder, {name: Machine(name, pid)
                             for name, _, pid in (one.partition("=") for one in processes)})
    if part == "upgrade":
        release = run.hosts[0].run(os.path.realpath(os.environ["WEFT_EARLIER_WEFTD"]), "--version")
        is_before_0_5 = version(release) < [0, 5]
        if is_before_0_5:
            run.omitted.add("outside-range")
        sites = [draw(seed, False, run.omitted) for seed in seeds]
        try:
            return check_upgrade([run.deployments(site) for site in sites], is_before_0_5)
        except Failure as failure:
            raise Failure(f"{failure}\nrepeat with: {command(part, given)}") from None
    start = time.monotonic()
    failed = [seed for seed in seeds if not run.check_seed(seed)]
    print(f"{(time.monotonic() - start) / len(seeds):.1f} s per seed;",
          "; ".join(f"{name}: {count:,}" for name, count in run.counts.most_common()))
    if failed:
        raise Failure(f"{len(failed)} of {len(seeds)} seeds failed: {failed}")
    if part == "labels" and len(seeds) >= 100 and not os.environ.get("WEFT_PARITY_WITHOUT"):
        if unused := [name for name in RULES if not run.counts[name]]:
            raise Failure(f"no seed shows these differences; remove their rules and rows: {unused}")


try:
    main(*sys.argv[1:])
except Failure as error:
    sys.exit(str(error))
