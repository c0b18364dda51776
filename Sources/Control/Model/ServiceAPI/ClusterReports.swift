// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Inet

/// A cluster-wide service and its current replicas.
package struct BalancedServiceReport: Codable, Equatable, Sendable {
  /// Replica health, best first. New connections go to the replicas in the best available state,
  /// but never to `failing` ones.
  package enum State: String, Codable, CaseIterable, Sendable {
    /// The health check passed, or none is configured.
    case up
    /// The first health check has not finished.
    case unchecked
    /// The replica's host has left the mesh, possibly just for a restart.
    case unreachable
    /// The health check failed, or the replica's port has an outage.
    case failing
  }

  /// One backend of the service.
  package struct Replica: Codable, Equatable, Sendable {
    package let address: IPv4Address
    package let weight: UInt16
    package let state: State
    /// The nickname of the host. Only in the list of all services, and nil if unknown.
    package var host: String?
    /// Set if the replica is `failing` because the client of its port takes no frames.
    package let outage: PortOutage?

    package init(_ address: IPv4Address, weight: UInt16, state: State, outage: PortOutage? = nil) {
      self.outage = outage
      self.address = address
      self.weight = weight
      self.state = state
    }
  }

  package var service: BalancedService
  /// Sorted by address.
  package var replicas: [Replica]
  /// The entries of `weft.publish`, if labels declare the service. `service.publish` then has only
  /// this host's ports.
  package var published: [String]?

  package init(_ service: BalancedService, replicas: [Replica]) {
    self.service = service
    self.replicas = replicas
  }
}

/// Counts of cluster-wide policies and services, including those from Kubernetes.
package struct ClusterReport: Codable, Equatable, Sendable {
  /// This node's view of the Kubernetes cluster.
  package struct Kubernetes: Codable, Equatable, Sendable {
    /// The time without a heartbeat from weft-kube after which the state counts as stale.
    package static let ageSecondsMax: UInt64 = 60

    /// The number of overlay pods on all nodes.
    package let pods: Int
    package let policies: Int
    /// The number of Services with a cluster IP.
    package let services: Int
    /// Whether weft-kube has sent the state since weftd started; if not, it is from the store.
    package let isListed: Bool
    /// The time since weft-kube last confirmed its watch; nil if never, as with older versions.
    package let ageSeconds: UInt64?

    package init(pods: Int, policies: Int, services: Int, isListed: Bool, ageSeconds: UInt64?) {
      self.pods = pods
      self.policies = policies
      self.services = services
      self.isListed = isListed
      self.ageSeconds = ageSeconds
    }

    /// A warning if the state is stale.
    package var problem: String? {
      guard let ageSeconds, ageSeconds > Self.ageSecondsMax else { return nil }
      return
        "pods, policies and Services may be stale because weft-kube has lost the API server; see "
        + "its log"
    }

    private enum CodingKeys: String, CodingKey {
      case pods, policies, services
      case isListed = "listed"
      case ageSeconds = "age_seconds"
    }
  }

  package let policies: Int
  /// The number of local containers restricted by a policy.
  package let restricted: Int
  package let services: Int
  /// Non-zero replica counts by service name and state, excluding Kubernetes Services.
  package let replicas: [String: [String: Int]]
  /// Nil outside of Kubernetes.
  package var kubernetes: Kubernetes?

  package init(policies: Int, restricted: Int, services: Int, own: [BalancedServiceReport]) {
    self.policies = policies
    self.restricted = restricted
    self.services = services
    replicas = own.reduce(into: [:]) { all, one in
      all[one.service.name] = one.replicas.reduce(into: [:]) {
        $0[$1.state.rawValue, default: 0] += 1
      }
    }
  }
}
