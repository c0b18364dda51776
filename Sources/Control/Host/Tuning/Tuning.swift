// SPDX-License-Identifier: Apache-2.0

// Checks of a host's performance settings, shared by `weft doctor` and `pktbench doctor`.
//
// `TuningCheck` checks CPUs, interrupts and the NIC, and `CPUPlacementCheck` the placement of
// polling threads. Both read sysfs and procfs through `SystemFiles`.
