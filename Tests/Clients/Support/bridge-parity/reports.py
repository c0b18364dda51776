# SPDX-License-Identifier: Apache-2.0
"""Checks that what Weft says is what the connections did."""

import json
import os
import time
from collections import Counter

import labels
from deployment import Deployment, Place
from judge import Judge, failure, rounds
from machine import in_parallel
from survey import Question

# Weft reports a name that matches no container only after 10 s.
PROBLEM_DELAY = 11
# How many connections between separate networks `weft why` has to explain.
SEPARATE_COUNT = 3


def shares_network(deployment: Deployment, question: Question) -> bool:
    return question.network in deployment.site.service_of(question.client).networks


def connections(judge: Judge) -> list[Question]:
    """Those that leave their container, work on a bridge, and that the labels decide."""
    site = judge.deployment.site
    return [one for one, answer in judge.oracle.items()
            if one.kind == "connect" and answer.places and one.subject != one.client
            and site.service_of(one.client).owner is None
            and labels.may_connect(site, one) is not None]


def check_commands(judge: Judge) -> Counter[str]:
    deployment = judge.deployment
    names = Counter(one.name for one in deployment.containers.values())

    def disagreement(case: tuple[str, Question]) -> str | None:
        command, question = case
        client, answer = deployment.containers[question.client], judge.answers[question]
        source = client.name
        if names[source] > 1:
            network = question.network if shares_network(deployment, question) else next(
                one.network.name for one in sorted(
                    client.service.endpoints, key=lambda one: one.network.is_internal))
            source = deployment.addresses[Place(client.key, network)]
        words = ["weft", *command.split(), source, answer.text, "80"]
        result = client.machine.attempt(*words)
        if result.returncode == (0 if answer.places else 2):
            return None
        return (f"{question} reached {answer}, but `{' '.join(words)}` on {client.machine.name}"
                f" exits with {result.returncode}:\n{result.stdout}{result.stderr}")

    separate = [one for one in judge.oracle if one.kind == "connect" and one.network
                and deployment.site.service_of(one.client).owner is None
                and not set(deployment.site.service_of(one.client).networks)
                & set(deployment.site.service_of(one.subject).networks)]
    cases = [(command, one) for one in connections(judge) for command in ("why", "policy test")]
    cases += [("why", one) for one in separate[::len(separate) // SEPARATE_COUNT + 1]]
    count = len(cases)
    for seconds in rounds():
        wrong = {case: text for case, text in zip(cases, in_parallel(disagreement, cases)) if text}
        if not (cases := list(wrong)):
            return Counter({"verdicts": count})
        # `weft why` also reports the last connection, which may predate the rules.
        judge.ask([question for _, question in cases], seconds)
    raise failure("commands disagree with connections", list(wrong.values()))


def check_flows(judge: Judge) -> Counter[str]:
    deployment = judge.deployment
    # An allowed connection to the Internet does not pass Weft.
    questions = [one for one in connections(judge) if one.network or not judge.answers[one].places]
    for seconds in rounds():
        verdicts: dict[tuple[int | None, str], set[str]] = {}
        output = deployment.machines[0].run(
            "weft", "flows", "--all-hosts", "--json", "--port", "80", "--count", "2000")
        for flow in map(json.loads, output.splitlines()):
            for server in filter(None, (flow.get("server"), flow.get("service"))):
                # The summary of a secondary interface's connections has no client port.
                key = (flow.get("client_port"), server["address"])
                verdicts.setdefault(key, set()).add(flow["verdict"])
        wrong: dict[Question, str] = {}
        for question in questions:
            answer = judge.answers[question]
            found = verdicts.get((answer.client_port, answer.text), set())
            if ("forwarded" if answer.places else "refused") not in found:
                wrong[question] = (f"{question} (port {answer.client_port} to {answer.text})"
                                   f" reached {answer}; its flow: {' and '.join(found) or 'none'}")
        if not wrong:
            return Counter({"flows": len(questions)})
        # A connection that predates a service's first replica is dropped rather than refused.
        judge.ask([one for one, text in wrong.items() if text.endswith("dropped")], seconds)
    raise failure("flows disagree with connections", list(wrong.values()))


def check_problems(judge: Judge) -> Counter[str]:
    deployment = judge.deployment
    if os.environ.get("WEFT_SOAK") and any(one.labels for one in deployment.site.services):
        time.sleep(max(0, deployment.started + PROBLEM_DELAY - time.monotonic()))
    for _ in rounds():
        problems = [f"{machine.name}: {line.strip()}" for machine in deployment.machines
                    for line in machine.run("weft", "status").splitlines() if "Problem" in line]
        if not problems:
            return Counter()
    raise failure("projects that work have problems", problems)
