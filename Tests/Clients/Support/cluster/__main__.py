# SPDX-License-Identifier: Apache-2.0
"""Runs the scenarios whose names match WEFT_SCENARIOS, or all; a failure does not end the run."""

import os
import re
import sys
import time

import lab
import policies
import services
import updates


def run(scenario):
    start, failure = time.monotonic(), None
    try:
        scenario()
    except (lab.Failure, OSError) as error:
        failure = error
    title = scenario.__name__.replace("_", " ")
    print(
        f"{'FAIL' if failure else 'ok  '} {title} ({time.monotonic() - start:.0f} s)", failure or ""
    )
    lab.clean_up()
    return failure is None


results = []
for prepare, scenarios in (
    (services.prepare, services.SCENARIOS + updates.SCENARIOS),
    (policies.prepare, policies.SCENARIOS),
):
    chosen = [
        one for one in scenarios if re.search(os.environ.get("WEFT_SCENARIOS", ""), one.__name__)
    ]
    if not chosen:
        continue
    prepare()
    shared = lab.litter[:]
    lab.litter.clear()
    results += [run(one) for one in chosen]
    lab.litter += shared
    lab.clean_up()
print(f"{sum(results)} of {len(results)} scenarios pass")
sys.exit(not all(results))
