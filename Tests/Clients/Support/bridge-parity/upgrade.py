# SPDX-License-Identifier: Apache-2.0
"""Containers that a release made keep their names through an upgrade, without being made anew.

The proxy of 0.4.0 moved aliases from Docker into the endpoints' driver options.
"""

from deployment import Deployment
from judge import Judge, rounds, survey_bridge
from machine import Failure, Machine, in_parallel
from survey import Question, questions_about


def right_answers(judge: Judge) -> list[Question]:
    """Waits for the release to settle, and returns the questions that it answers correctly."""
    questions, previous = list(judge.oracle), None
    for seconds in rounds():
        judge.ask(questions, 2 * seconds)
        right = [one for one in questions if judge.verdict(one)]
        if right == previous:
            break
        previous = right
    judge.answers.clear()
    return right


def moved_aliases(deployment: Deployment) -> list[Question]:
    """Each alias that Docker does not know, as a question of every neighbour."""
    return [Question(client.key, "name", alias)
            for server in deployment.containers.values()
            for network, endpoint in server.endpoints.items()
            for alias in (endpoint["DriverOpts"] or {}).get("weft.aliases", "").split()
            for client in deployment.containers.values() if network in client.service.networks]


def upgrade(machine: Machine) -> None:
    """PATH has the new programs."""
    machine.run("weft", "stop")
    machine.run("weft", "launch")


def restart_containers(deployment: Deployment) -> None:
    # In the order of the site, in which a sidecar follows the owner of its namespace.
    for container in deployment.containers.values():
        container.machine.docker("POST", f"/containers/{container.details['Id']}/restart",
                                 is_proxied=container.service.is_proxied)
    deployment.inspect()


def check(cases: list[tuple[Judge, list[Question]]], moment: str) -> None:
    for judge, questions in cases:
        try:
            judge.check(questions)
        except Failure as failure:
            site, title = judge.deployment.site, judge.deployment.title
            raise Failure(f"seed {site.seed} on {title}, {moment}: {failure}\n{site}") from None
    print(f"{moment}: {sum(len(questions) for _, questions in cases):,} answers are still right")


def check_upgrade(sites: list[list[Deployment]], moves_aliases: bool) -> None:
    """Each site's first deployment is the bridge. All sites run at once, for a single upgrade."""
    cases: list[tuple[Judge, list[Question]]] = []
    for bridge, *others in sites:
        in_parallel(Deployment.start, [bridge, *others])
        oracle = survey_bridge(bridge, questions_about(bridge.site))
        judges = [Judge(one, oracle) for one in others]
        cases += zip(judges, in_parallel(right_answers, judges))
    moved = sum(bool(judge.oracle[one].places) for judge, questions in cases
                for one in set(moved_aliases(judge.deployment)) & set(questions))
    print(f"the release answers {moved} lookups of moved aliases")
    if moves_aliases and moved == 0:
        raise Failure("no container has a moved alias: choose other seeds")
    in_parallel(upgrade, [machine for one in sites[0][1:] for machine in one.machines])
    check(cases, "after the upgrade")
    in_parallel(restart_containers, [judge.deployment for judge, _ in cases])
    check(cases, "after a restart of the containers")
