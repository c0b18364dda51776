// SPDX-License-Identifier: Apache-2.0

// What network policies mean for each port, as pure values.
//
// `PolicyCompiler` makes the `PortFilter` of a workload, within `RuleLimits`. `WorkloadIndex` finds
// the workloads that a selector chooses. `AddressRanges` keeps their addresses short.
