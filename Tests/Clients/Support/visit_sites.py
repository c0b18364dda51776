#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""visit_sites.py NAME...: sends ten HTTPS requests a second to each site, whatever earlier ones do.

A site must answer with the first label of its name. Prints "NAME ok" or "NAME failed REASON".
"""

import http.client
import os
import ssl
import sys
import threading
import time

context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
context.check_hostname = False
context.verify_mode = ssl.CERT_NONE


def visit(name: str) -> None:
    connection = http.client.HTTPSConnection(name, timeout=2, context=context)
    try:
        connection.request("GET", "/")
        answer: str = connection.getresponse().read().decode().strip()
    except (OSError, http.client.HTTPException) as error:
        answer = repr(error)
    connection.close()
    result: str = "ok" if answer == name.split(".")[0] else f"failed {answer!r}"
    os.write(1, f"{name} {result}\n".encode())


due: float = time.monotonic()
while True:
    for site in sys.argv[1:]:
        threading.Thread(target=visit, args=[site]).start()
    due += 0.1
    time.sleep(max(0, due - time.monotonic()))
