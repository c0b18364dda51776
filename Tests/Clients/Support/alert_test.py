#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
#
# Prints a test for `promtool test rules` whose series are scrapes of real hosts.
#
#     alert_test.py RULES ALERT SCRAPE...
#
# A SCRAPE is a folder with the metrics of each host in a file, which is empty if the host did not
# answer. The scrapes are a minute apart, and the last one holds for 12 minutes. Then ALERT must be
# firing, or no alert if it is "none". No alert may fire for the first scrape, however long it held.

import json
import re
import sys
from pathlib import Path

HELD = 12
rules, alert, *scrapes = sys.argv[1:]
used = set(re.findall(r"\w+", Path(rules).read_text()))


def samples(scrape):
    for host in Path(scrape).iterdir():
        text = host.read_text()
        text += f"up {int(bool(text))}\n"
        for name, labels, value in re.findall(r"^(\w+)(?:{(.*)})? (\S+)$", text, re.M):
            if name in used:
                yield f'{name}{{job="weft",instance="{host.name}",{labels}}}', value


def firing(minute, name):
    selector = "" if name == "none" else f',alertname="{name}"'
    return {
        "expr": f'group by (alertname) (ALERTS{{alertstate="firing"{selector}}})',
        "eval_time": f"{minute}m",
        "exp_samples": [{"labels": f'{{alertname="{name}"}}', "value": 1}] if selector else []}


minutes = [dict(samples(scrape)) for scrape in scrapes[:1] * HELD + scrapes + scrapes[-1:] * HELD]
json.dump({"rule_files": [rules], "tests": [{
    "interval": "1m",
    "input_series": [
        {"series": series, "values": " ".join(minute.get(series, "stale") for minute in minutes)}
        for series in sorted(set().union(*minutes))],
    "promql_expr_test": [firing(HELD, "none"), firing(len(minutes) - 1, alert)]}]}, sys.stdout)
