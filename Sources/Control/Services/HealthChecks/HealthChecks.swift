// SPDX-License-Identifier: Apache-2.0

// Health checks over TCP and HTTP, on SwiftNIO. `HealthProbe` checks one replica of a service, and
// `HealthServer` answers the checks of external load balancers for Kubernetes Services.
