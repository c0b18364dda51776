# SPDX-License-Identifier: Apache-2.0
"""vlan_host.py PARENT NUMBER ADDRESS: a VLAN interface for a kernel without the module 8021q."""
import fcntl
import os
import select
import socket
import struct
import subprocess
import sys

SOL_PACKET, PACKET_AUXDATA, ETH_P_ALL = 263, 8, 3
TUNSETIFF, IFF_TAP, IFF_NO_PI = 0x400454CA, 2, 0x1000

parent, number, address = sys.argv[1], int(sys.argv[2]), sys.argv[3]
name = f"vlan{number}"
tap = os.open("/dev/net/tun", os.O_RDWR)
fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TAP | IFF_NO_PI))
subprocess.run(["ip", "address", "add", address, "dev", name], check=True)
subprocess.run(["ip", "link", "set", name, "up"], check=True)
wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
wire.setsockopt(SOL_PACKET, PACKET_AUXDATA, 1)
wire.bind((parent, ETH_P_ALL))
print("ready", flush=True)
while True:
    ready = select.select([tap, wire], [], [])[0]
    if tap in ready:
        frame = os.read(tap, 65536)
        wire.send(frame[:12] + struct.pack("!HH", 0x8100, number) + frame[12:])
    if wire in ready:
        # The kernel strips the VLAN tag and reports it as ancillary data.
        frame, notes, _, _ = wire.recvmsg(65536, 64)
        if struct.unpack("16xHH", notes[0][2]) == (number, 0x8100):
            os.write(tap, frame)
