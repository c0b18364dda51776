// SPDX-License-Identifier: Apache-2.0

// The components that restrict traffic. `PolicyController` turns the `ClusterView` into port
// filters, with `ContainerFilterBuilder` for policies and `LabelFilterBuilder` for labels.
// `FailClosedController` keeps restricted containers closed while their rules are unknown,
// `IsolationController` separates subnets, and `DomainEgressController` allows egress by name.
// `SecondaryInterfaceFirewall` enforces the same rules with nftables on interfaces that are not
// Weft's.
