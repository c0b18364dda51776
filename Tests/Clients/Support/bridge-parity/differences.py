# SPDX-License-Identifier: Apache-2.0
"""The differences from a bridge that are on purpose: a rule for each row of the manual's table."""

import itertools
from collections.abc import Callable
from dataclasses import dataclass

import labels
from deployment import Deployment, Place
from machine import Failure
from model import EXTERNAL_ADDRESS, EXTERNAL_NAME, Service
from survey import Question

MANUAL, HEADING = "docs/how-to/containers.md", "### Differences from a bridge"


@dataclass
class Difference:
    deployment: Deployment
    question: Question
    on_bridge: set[Place]
    on_weft: set[Place]

    @property
    def client(self) -> Service:
        return self.deployment.site.service_of(self.question.client).networked

    @property
    def is_lookup(self) -> bool:
        return self.question.kind not in ("connect", "reverse")

    def service_of(self, place: Place) -> Service:
        return self.deployment.site.service_of(place.owner)

    def is_remote(self, owner: str) -> bool:
        return owner in self.deployment.containers and not self.deployment.are_together(
            self.question.client, owner)

    def local(self, places: set[Place]) -> set[Place]:
        return {place for place in places if not self.is_remote(place.owner)}


def name_on_several_hosts(case: Difference) -> bool:
    return case.is_lookup and bool(case.on_weft) and case.on_weft == case.local(case.on_bridge)


def replica_numbers(case: Difference) -> bool:
    if case.question.kind != "name of":
        return False
    service = case.deployment.site.service_of(case.question.subject)
    namesakes = {Place(key, place.network) for key in service.replicas for place in case.on_bridge}
    return len(set(service.hosts)) > 1 and len(case.deployment.machines) > 1 and (
        bool(case.on_weft) and case.on_weft <= namesakes)


def link_to_another_host(case: Difference) -> bool:
    target = case.client.links.get(case.question.subject)
    # The alias then means what it would without the link.
    return (target is not None and case.is_lookup and case.is_remote(target.replicas[0])
            and all(place.network
                    and case.question.subject in case.service_of(place).names_in(place.network)
                    for place in case.on_weft))


def no_resolver(case: Difference) -> bool:
    if case.client.origin not in ("direct", "late", "late direct"):
        return False
    if case.question.kind == "reverse":
        return case.is_remote(case.question.subject) and not case.on_weft
    return ("." in case.question.subject and case.question.kind == "name"
            and not case.question.network and case.on_weft == case.local(case.on_bridge))


def reverse_lookup(case: Difference) -> bool:
    return (case.question.kind == "reverse" and bool(case.on_weft)
            and (case.is_remote(case.question.subject) or not case.on_bridge)
            and all(place.owner.endswith((".weave.local", f".{case.question.network}"))
                    for place in case.on_weft))


def domain_name(case: Difference) -> bool:
    def full_name(service: Service) -> str:
        return f"{service.options.get('hostname')}.{service.options.get('domainname')}"

    return case.is_lookup and not case.on_bridge and all(
        place.network and full_name(case.service_of(place)) == case.question.subject
        for place in case.on_weft)


def service_name(case: Difference) -> bool:
    own = {place for place in case.on_bridge if place.owner in case.client.replicas}
    if "weft.service" in case.client.labels and case.is_lookup and own:
        itself = {place for place in own if place.owner == case.question.client}
        if case.on_weft == (itself or own):
            return True
    replicas = {Place(place.owner.partition("#")[0], place.network) for place in case.on_bridge}
    return case.is_lookup and bool(case.on_weft) and case.on_weft == replicas


def policy_labels(case: Difference) -> bool:
    if case.on_weft:
        return (case.question.subject == EXTERNAL_NAME and case.client.has_name_server
                and labels.restricts_names(case.client)
                and {place.owner for place in case.on_weft} == {EXTERNAL_ADDRESS})
    if case.question.kind == "connect":
        return not labels.may_connect(case.deployment.site, case.question)
    return (case.is_lookup and not any(place.network for place in case.on_bridge)
            and not labels.may_resolve_external_name(case.client, case.question.subject))


# By the first cell of the row.
RULES: dict[str, Callable[[Difference], bool]] = {
    "A name on several hosts": name_on_several_hosts,
    "Replicas on several hosts": replica_numbers,
    "`links` to another host": link_to_another_host,
    "A container without Weft's resolver": no_resolver,
    "Reverse lookups": reverse_lookup,
    "`domainname`": domain_name,
    "`weft.service`": service_name,
    "`weft.allow`, `weft.egress`": policy_labels,
}


def rule_for(case: Difference) -> str | None:
    return next((name for name, applies in RULES.items() if applies(case)), None)


def check_manual() -> None:
    with open(MANUAL) as file:
        section = file.read().partition(f"\n{HEADING}\n")[2].splitlines()
    table = itertools.takewhile(lambda line: line.startswith("|"), itertools.dropwhile(
        lambda line: not line.startswith("|"), section))
    rows = [line.split("|")[1].strip() for line in table][2:]
    # Neither a name nor a connection shows this difference.
    rows.remove("The default route")
    if rows != list(RULES):
        raise Failure(f"'{HEADING}' in {MANUAL} has the rows {rows}; the test has {list(RULES)}")
