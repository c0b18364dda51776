// SPDX-License-Identifier: Apache-2.0

// Compiles network policies into per-port filter rules, as pure values.
//
// `PolicyCompiler` builds a workload's `PortFilter` within `RuleLimits`. `WorkloadIndex` resolves
// selectors to `AddressRanges`.
