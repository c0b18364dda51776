// SPDX-License-Identifier: Apache-2.0

// The parts of the control plane for network policies and load-balanced services.
// `ClusterDirectory` replicates them between hosts and builds a `ClusterView`, from which
// `Policies` derives port filters and `Balancer` derives frontends. `ClusterParts` lists all parts.
