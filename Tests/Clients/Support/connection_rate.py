# SPDX-License-Identifier: Apache-2.0
"""Opens 100 TCP connections a second, and prints the start time of each one that fails.

Usage: connection_rate.py ADDRESS PORT SECONDS. A connection fails unless it is up within 0.9 s,
that is, without a retransmission.
"""

import asyncio
import sys
import time


async def connect(address, port):
    began = time.time()
    try:
        _, writer = await asyncio.wait_for(asyncio.open_connection(address, port), 0.9)
        writer.close()
    except (OSError, asyncio.TimeoutError):
        print(f"{began:.3f}", flush=True)


async def main(address, port, seconds):
    began, tasks = time.monotonic(), []
    for number in range(100 * int(seconds)):
        await asyncio.sleep(began + number / 100 - time.monotonic())
        tasks.append(asyncio.create_task(connect(address, int(port))))
    await asyncio.gather(*tasks)


asyncio.run(main(*sys.argv[1:]))
