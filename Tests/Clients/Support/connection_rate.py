# SPDX-License-Identifier: Apache-2.0
"""Opens 100 TCP connections a second, and prints the start time of each one that fails.

Usage: connection_rate.py ADDRESS PORT FILE. It creates the file after 300 connections, and ends
when that is removed. A connection fails unless it is up within 0.9 s, that is, without a
retransmission.
"""

import asyncio
import os
import sys
import time

WARM_UP_COUNT = 300


async def connect(address, port):
    began = time.time()
    try:
        _, writer = await asyncio.wait_for(asyncio.open_connection(address, port), 0.9)
        writer.close()
    except (OSError, asyncio.TimeoutError):
        print(f"{began:.3f}", flush=True)


async def main(address, port, path):
    began, tasks = time.monotonic(), []
    while len(tasks) <= WARM_UP_COUNT or os.path.exists(path):
        if len(tasks) == WARM_UP_COUNT:
            open(path, "w").close()
        await asyncio.sleep(began + len(tasks) / 100 - time.monotonic())
        tasks.append(asyncio.create_task(connect(address, int(port))))
    await asyncio.gather(*tasks)


asyncio.run(main(*sys.argv[1:]))
