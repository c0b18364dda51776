# SPDX-License-Identifier: Apache-2.0
"""Asks every container whom it resolves and reaches."""

import subprocess
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from deployment import Container, Deployment, Place
from machine import TIMEOUT, Failure, in_parallel
from model import EXTERNAL_ADDRESS, EXTERNAL_NAME, SEARCHED_NAME, Site

# A "name" is looked up as it is. The subject of the next three is a container, since its name, ID
# and addresses differ between deployments.
Kind = Literal["name", "name of", "ID of", "reverse", "connect"]


class Question(NamedTuple):
    client: str
    kind: Kind
    subject: str
    # For a name, the network that is appended to it; otherwise that of the subject's address.
    network: str = ""

    def __str__(self) -> str:
        return f"{self.client}: {self.kind} {Place(self.subject, self.network)}"


@dataclass
class Answer:
    # The name or address that was used.
    text: str
    places: set[Place] = field(default_factory=set)
    # False after a timeout.
    is_complete: bool = False
    # Of a connection for which the client had a route.
    client_port: int | None = None

    def __str__(self) -> str:
        return ", ".join(map(str, sorted(self.places))) or (
            "nothing" if self.is_complete else "a timeout")


Answers = dict[Question, Answer]


def questions_about(site: Site) -> list[Question]:
    """Every container gets every question, also about networks that it is not on."""
    subjects: set[tuple[Kind, str, str]] = {
        ("name", EXTERNAL_NAME, ""), ("name", SEARCHED_NAME, ""), ("connect", EXTERNAL_ADDRESS, "")}
    for service in site.services:
        names = [service.name, *service.links]
        names += [service.name.upper()] if site.asks_in_upper_case else []
        names += [entry.partition(":")[0] for entry in service.options.get("extra_hosts", [])]
        names += [alias for endpoint in service.endpoints for alias in endpoint.aliases]
        if hostname := service.options.get("hostname"):
            names += [hostname, f"{hostname}.{service.options.get('domainname', '')}"]
        subjects |= {("name", name, "") for name in names}
        for key in service.replicas:
            subjects |= {("name of", key, ""), ("ID of", key, "")}
        for endpoint in service.endpoints:
            network = endpoint.network.name
            subjects |= {("name", name, network) for name in [service.name, *endpoint.aliases[:1]]}
            subjects.add(("name of", service.replicas[0], network))
            for key in service.replicas:
                subjects |= {("reverse", key, network), ("connect", key, network)}
            if "weft.service" in service.labels:
                subjects.add(("connect", service.key, network))
    return [Question(key, *subject) for service in site.services for key in service.replicas
            for subject in sorted(subjects)]


def text_of(question: Question, deployment: Deployment) -> str:
    _, kind, subject, network = question
    if kind in ("reverse", "connect"):
        if not network:
            return subject
        # A replica stands in for a service on a bridge.
        replica = Place(subject if "#" in subject else f"{subject}#1", network)
        return deployment.addresses.get(Place(subject, network), deployment.addresses[replica])
    if kind != "name":
        container = deployment.containers[subject]
        subject = container.name if kind == "name of" else container.details["Id"][:12]
    return f"{subject}.{network}" if network else subject


def interpret(question: Question, text: str, deployment: Deployment) -> Place:
    if question.kind == "connect":
        server = deployment.servers.get(text, text)
        return Place(question.subject if server.startswith(f"{question.subject}#") else server)
    if question.kind == "reverse":
        container = deployment.containers[question.subject]
        text = text.replace(container.name, "NAME")
        return Place(text.replace(container.details["Config"]["Hostname"], "HOSTNAME"))
    return deployment.place_of(text)


def ask_container(container: Container, questions: list[Question], deployment: Deployment,
                  seconds: float) -> Answers:
    client = container.service.client
    answers = [Answer(text_of(one, deployment)) for one in questions]
    letters = ["c" if one.kind == "connect" else "b" if client == "busybox"
               else "r" if one.kind == "reverse" else "n" for one in questions]
    # Far cheaper than `docker exec`, and with the same files and network.
    result = subprocess.run(
        ["nsenter", f"--net={container.namespace('net')}", f"--mount={container.namespace('mnt')}",
         "/bin/musl" if client == "musl" else "/bin/glibc", "ask", str(int(1000 * seconds)),
         *(letter + answer.text for letter, answer in zip(letters, answers))],
        capture_output=True, text=True, timeout=TIMEOUT, env={"PATH": "/usr/bin:/bin"})
    if result.returncode != 0:
        raise Failure(f"the probe failed in {container.key}: {result.stderr}")
    for line in result.stdout.splitlines():
        index, kind, text = line.split(" ", 2)
        answer = answers[int(index)]
        if kind == "answer":
            answer.places.add(interpret(questions[int(index)], text, deployment))
        elif kind == "port":
            answer.client_port = int(text)
        else:
            answer.is_complete = True
    return dict(zip(questions, answers))


def ask(deployment: Deployment, questions: Iterable[Question], seconds: float) -> Answers:
    """A container gives up when it has had no answer for `seconds`."""
    deployment.find_service_addresses()
    by_client = defaultdict(list)
    for question in questions:
        by_client[question.client].append(question)
    parts = in_parallel(
        lambda key: ask_container(deployment.containers[key], by_client[key], deployment, seconds),
        by_client)
    return {question: answer for part in parts for question, answer in part.items()}
