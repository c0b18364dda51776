// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import DockerClient
import Inet

/// Garbage-collects the addresses allocated for a Swarm manager once their network is gone.
///
/// A manager does not release addresses if a network is removed while its tasks are stopping, and a
/// new leader sends releases to a different host.
struct SwarmAddressReclaimer {
  /// The number of consecutive polls in which each subnet had no network.
  private var missedPolls: [IPv4Prefix: Int] = [:]

  /// The number of polls to wait for the last tasks to stop.
  private static let absenceCountMax: Int = 4

  /// Releases the addresses of removed networks.
  mutating func reconcile(_ control: ControlPlane, _ engine: DockerClient) async throws {
    var held: [IPv4Prefix: [Owner]] = [:]
    for owner in await control.addressOwners() {
      if case .swarm(let subnet, _) = owner { held[subnet, default: []].append(owner) }
    }
    // Docker refuses unless this host is a manager of a healthy swarm, and only that one can know.
    guard !held.isEmpty, let present = try? await engine.subnetsOfManager() else { return }
    let missing: Set<IPv4Prefix> = Set(held.keys).subtracting(present)
    missedPolls = Dictionary(missing.map { ($0, missedPolls[$0, default: 0] + 1) }) { $1 }
    for (subnet, count) in missedPolls where count >= Self.absenceCountMax {
      for owner in held[subnet] ?? [] { try await control.takeBack(nil, of: owner) }
    }
  }
}
