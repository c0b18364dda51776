// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import DockerClient
import IPAMAPI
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

  /// Returns the IPAM owner name for a Swarm address; `number` makes it unique.
  static func holder(in subnet: IPv4Prefix, number: UInt64) -> String {
    "swarm \(subnet) \(String(number, radix: 36))"
  }

  /// Extracts the subnet from a Swarm owner name; nil for other owners.
  static func subnet(of holder: String) -> IPv4Prefix? {
    guard holder.hasPrefix("swarm ") else { return nil }
    return holder.split(separator: " ").dropFirst().first.flatMap { IPv4Prefix(String($0)) }
  }

  /// Releases the addresses of removed networks. Does nothing unless this host is a Swarm manager.
  mutating func reconcile(_ control: ControlPlane, _ engine: DockerClient) async {
    let holders = await control.holderReports().map(\.holder)
    let held = Set(holders.compactMap(Self.subnet))
    guard !held.isEmpty, let present = try? await engine.subnetsOfManager() else { return }
    missedPolls = Dictionary(
      uniqueKeysWithValues: held.subtracting(present).map { ($0, missedPolls[$0, default: 0] + 1) })
    for holder in holders
    where Self.subnet(of: holder).flatMap({ missedPolls[$0] }) ?? 0 >= Self.absenceCountMax {
      // The next poll retries on failure.
      _ = try? await control.release(nil, of: holder)
    }
  }
}
