# SPDX-License-Identifier: Apache-2.0
"""Compares the answers on Weft with those on the bridge."""

import os
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator

import labels
from deployment import Deployment
from differences import Difference, rule_for
from machine import Failure
from survey import Answer, Answers, Question, ask

PATIENCE = float(os.environ.get("WEFT_PARITY_PATIENCE", 30))
SHORTEST_TIMEOUT, LONGEST_TIMEOUT = 0.5, 2.0
SHOWN_LINES = 25


def rounds() -> Iterator[float]:
    """Yields growing timeouts until they are the longest, and the patience is used up."""
    deadline, seconds = time.monotonic() + PATIENCE, SHORTEST_TIMEOUT
    yield seconds
    while seconds < LONGEST_TIMEOUT or time.monotonic() < deadline:
        time.sleep(seconds / 2)
        seconds = min(2 * seconds, LONGEST_TIMEOUT)
        yield seconds


def failure(title: str, lines: list[str]) -> Failure:
    return Failure("\n  ".join([f"{title}:", *lines[:SHOWN_LINES]]))


def is_overdue(deployment: Deployment, question: Question, answer: Answer) -> bool:
    """Whether a lookup timed out that a name server should have answered, at least negatively."""
    client = deployment.site.service_of(question.client).networked
    return not (answer.is_complete or question.kind == "connect" or client.is_internal
                or "weft.egress" in client.labels and deployment.driver == "weft")


def survey_bridge(bridge: Deployment, questions: list[Question]) -> Answers:
    """Repeats what must work on any bridge, so that a slow machine cannot empty the oracle."""
    def is_missing(question: Question, answer: Answer) -> bool:
        client = bridge.site.service_of(question.client)
        if question.kind != "connect":
            return is_overdue(bridge, question, answer)
        return not answer.places and (
            question.network in client.networks if question.network else not client.is_internal)

    answers: Answers = {}
    for seconds in rounds():
        answers |= ask(bridge, questions, seconds)
        if not (questions := [one for one in questions if is_missing(one, answers[one])]):
            return answers
    raise failure("the bridge does not work", [f"{one}: {answers[one]}" for one in questions])


class Judge:
    def __init__(self, deployment: Deployment, oracle: Answers) -> None:
        self.deployment, self.oracle = deployment, oracle
        self.answers: Answers = {}

    def verdict(self, question: Question) -> str | None:
        """Returns "equal" or the name of a rule, or None for a difference."""
        answer, expected = self.answers[question], self.oracle[question]
        if is_overdue(self.deployment, question, answer):
            return None
        if question.kind == "connect" and answer.places and (
                labels.may_connect(self.deployment.site, question) is False):
            return None
        if answer.places == expected.places:
            return "equal"
        return rule_for(Difference(self.deployment, question, expected.places, answer.places))

    def describe(self, question: Question) -> str:
        answer = self.answers[question]
        return f"{question} ({answer.text}): {answer}; on the bridge: {self.oracle[question]}"

    def ask(self, questions: list[Question], seconds: float) -> None:
        self.answers |= ask(self.deployment, questions, seconds)

    def reject_foreign_networks(self) -> None:
        """No rule and no delay excuses these."""
        def is_foreign(question: Question) -> bool:
            client = self.deployment.site.service_of(question.client).networked
            own = self.deployment.containers[client.replicas[0]].endpoints
            return any(place.network not in ("", *own) for place in self.answers[question].places)

        if leaks := list(filter(is_foreign, self.answers)):
            raise failure("names lead into networks that the client is not on",
                          self.summarize(leaks))

    def repeat(self, questions: list[Question], may_repeat: Callable[[Answer], bool]) -> int:
        """Asks until no difference is left, and returns the number of rounds."""
        for count, seconds in enumerate(rounds(), 1):
            self.ask(questions, seconds)
            self.reject_foreign_networks()
            if not (questions := [one for one in questions if not self.verdict(one)]):
                return count
            if not all(may_repeat(self.answers[one]) for one in questions):
                break
        raise failure("differences from the bridge", self.summarize(questions))

    def summarize(self, questions: list[Question]) -> list[str]:
        """One line for all differences of one form, since a single cause can have hundreds."""
        groups = defaultdict(list)
        for one in questions:
            sides = [self.answers[one].places, self.oracle[one].places]
            networks = [min(len({place.network for place in side} - {""}), 2) for side in sides]
            origin = self.deployment.site.service_of(one.client).origin
            groups[one.kind, bool(one.network), origin, *map(bool, sides), *networks].append(one)
        return [self.describe(first) + (f" (and {len(others)} like it)" if others else "")
                for first, *others in groups.values()]

    def check(self, questions: list[Question] | None = None) -> Counter[str]:
        questions = list(self.oracle) if questions is None else questions
        if self.repeat(questions, lambda answer: True) > 1:
            # The hosts had not settled, so what failed then proves nothing. Now every answer must
            # be right at once.
            self.repeat(questions, lambda answer: not answer.is_complete)
        return Counter(filter(None, map(self.verdict, questions)))
