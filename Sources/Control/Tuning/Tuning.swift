// SPDX-License-Identifier: Apache-2.0

// Checks of a host's performance settings, shared by `weft doctor` and `pktbench doctor`.
//
// `TuningExamination` checks CPUs, interrupts and the NIC, and `CoreExamination` the placement of
// polling threads. Both read sysfs and procfs through `SystemFiles`.
