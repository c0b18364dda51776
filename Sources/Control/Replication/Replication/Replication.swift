// SPDX-License-Identifier: Apache-2.0

// The records that all hosts share: policies, services, and the containers of each host.
// `RecordExchange` gossips and stores the `ReplicatedRecords`. `ClusterStateReplicator` adds what
// labels declare (Labels/) and what Kubernetes reports (Kubernetes/), and builds the `ClusterView`
// from which the policy and service components derive their state.
