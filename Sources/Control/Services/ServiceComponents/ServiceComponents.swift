// SPDX-License-Identifier: Apache-2.0

// The components of load-balanced services. `LoadBalancerController` turns the `ClusterView` into
// frontends for the data plane and the firewall, `HealthChecker` probes local replicas, and
// `SourceIPPreserver` keeps the addresses of external clients. Kubernetes/ has the plans for
// Kubernetes Services and the health checks of their load balancers.
