// SPDX-License-Identifier: Apache-2.0

// The control plane components for network policies and load-balanced services.
// `ClusterStateReplicator` replicates them between hosts and builds a `ClusterView`, from which
// `PolicyController` derives port filters and `LoadBalancerController` derives frontends.
// `ClusterComponents` lists all components.
