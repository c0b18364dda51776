// SPDX-License-Identifier: Apache-2.0

package import Inet

/// A service of all hosts, and its replicas.
package struct BalancedServiceReport: Codable, Equatable, Sendable {
  /// How a replica is; only those in the best state but `failing` get new connections.
  package enum State: String, Codable, CaseIterable, Sendable {
    /// It has passed its check, or there is none.
    case up
    /// Its first check has not ended.
    case unchecked
    /// Its host has left the mesh, perhaps only for a restart.
    case unreachable
    /// It has failed its check.
    case failing
  }

  /// One who answers.
  package struct Replica: Codable, Equatable, Sendable {
    /// Where it is.
    package let address: IPv4Address
    /// Its share.
    package let weight: UInt16
    /// How it is.
    package let state: State

    /// Describes a replica.
    package init(_ address: IPv4Address, weight: UInt16, state: State) {
      self.address = address
      self.weight = weight
      self.state = state
    }
  }

  /// What was asked for.
  package let service: BalancedService
  /// In the order of their addresses.
  package let replicas: [Replica]

  /// Describes a service.
  package init(_ service: BalancedService, replicas: [Replica]) {
    self.service = service
    self.replicas = replicas
  }
}

/// What holds on all hosts, in numbers; those of Kubernetes count, too.
package struct ClusterReport: Codable, Equatable, Sendable {
  /// What a node knows of its Kubernetes.
  package struct Kubernetes: Codable, Equatable, Sendable {
    /// Seconds without a word of weft-kube after which it is taken not to follow the cluster.
    package static let ageSecondsMax: UInt64 = 60

    /// Pods of all nodes that are on the overlay.
    package let pods: Int
    /// Network policies.
    package let policies: Int
    /// Services with a cluster IP.
    package let services: Int
    /// Whether weft-kube has told of them since weftd started; else they are from the store.
    package let isListed: Bool
    /// Since weft-kube last said that it watches the cluster; nil if it has not, as earlier
    /// versions never do.
    package let ageSeconds: UInt64?

    /// Puts the numbers together.
    package init(pods: Int, policies: Int, services: Int, isListed: Bool, ageSeconds: UInt64?) {
      self.pods = pods
      self.policies = policies
      self.services = services
      self.isListed = isListed
      self.ageSeconds = ageSeconds
    }

    /// What is wrong, and what to do.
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

  /// Network policies.
  package let policies: Int
  /// Containers of this host that they restrict.
  package let restricted: Int
  /// Services.
  package let services: Int
  /// For each of Weft's own services, how many replicas are in each state that some are in.
  package let replicas: [String: [String: Int]]
  /// Nil outside of Kubernetes.
  package var kubernetes: Kubernetes?

  /// Puts the numbers together.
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
