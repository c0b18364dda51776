// SPDX-License-Identifier: Apache-2.0

// Ports on which tests and benchmarks run the real drivers, with the caller in place of the kernel.
//
// Reading order:
// - `SimulatedXDPRings`, `MemoryPort`: AF_XDP on rings in process memory.
// - `PcapPort`, `PcapReader`, `PcapWriter`: the same, fed from and into capture files.
// - `SocketPairPort`: AF_PACKET on a Unix socket pair.
