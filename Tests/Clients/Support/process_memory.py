# SPDX-License-Identifier: Apache-2.0
"""Writes the resident, writable pages of a process to standard output.

    process_memory.py PID
"""

import mmap
import os
import sys

folder = f"/proc/{sys.argv[1]}"
memory, table = (os.open(f"{folder}/{name}", os.O_RDONLY) for name in ("mem", "pagemap"))
with open(f"{folder}/maps") as lines:
    ranges = [line.split()[0] for line in lines if " rw" in line]
for text in ranges:
    start, end = (int(word, 16) // mmap.PAGESIZE for word in text.split("-"))
    entries = memoryview(os.pread(table, 8 * (end - start), 8 * start)).cast("Q")
    for page, entry in enumerate(entries, start):
        if entry >> 63:
            try:
                sys.stdout.buffer.write(os.pread(memory, mmap.PAGESIZE, page * mmap.PAGESIZE))
            except OSError:
                pass  # unmapped meanwhile, or the kernel's own
