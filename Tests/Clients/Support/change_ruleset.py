# SPDX-License-Identifier: Apache-2.0
"""Creates and deletes an nftables table ten times a second, for a minute.

`nft` would read all other chains before each change, which is too slow for that.
"""

import socket
import struct
import time

NETLINK_NETFILTER, BATCH_BEGIN, BATCH_END, NEW_TABLE, DELETE_TABLE = 12, 16, 17, 0xA00, 0xA02


def message(kind, family, subsystem=0, body=b""):
    header = struct.pack("!BBH", family, 0, subsystem)
    return struct.pack("IHHII", 20 + len(body), kind, 1, 0, 0) + header + body


out = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)
for change in 300 * [NEW_TABLE, DELETE_TABLE]:
    table = message(change, socket.AF_INET, body=struct.pack("HH", 12, 1) + b"passing\0")
    out.send(message(BATCH_BEGIN, 0, 10) + table + message(BATCH_END, 0, 10))
    time.sleep(0.1)
