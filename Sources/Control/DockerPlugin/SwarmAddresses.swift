// SPDX-License-Identifier: Apache-2.0

import ControlAPI
import Inet
import Reports

/// The addresses that this host holds for a swarm's manager.
///
/// A manager gives nothing back of a network that is removed while its tasks stop, and a new leader
/// tells another host than the one that has them. So they go back when their network is gone.
struct SwarmAddresses {
  /// For how many looks in a row a subnet has been that of no network.
  private var absences: [IPv4Prefix: Int] = [:]

  /// Looks until the last tasks can be expected to have stopped.
  private static let absenceCountMax: Int = 4

  /// Who holds an address of a subnet; `number` tells it from the others.
  static func holder(in subnet: IPv4Prefix, number: UInt64) -> String {
    "swarm \(subnet) \(String(number, radix: 36))"
  }

  /// The subnet of such a holder; nil for any other.
  static func subnet(of holder: String) -> IPv4Prefix? {
    guard holder.hasPrefix("swarm ") else { return nil }
    return holder.split(separator: " ").dropFirst().first.flatMap { IPv4Prefix(String($0)) }
  }

  /// Compares what is held with the swarm's networks, if this host is one of its managers.
  mutating func reconcile(_ service: any DockerService, _ engine: DockerEngineClient) async {
    let holders = await service.holders().map(\.holder)
    let held = Set(holders.compactMap(Self.subnet))
    guard !held.isEmpty, let present = try? await engine.subnetsOfManager() else { return }
    absences = Dictionary(
      uniqueKeysWithValues: held.subtracting(present).map { ($0, absences[$0, default: 0] + 1) })
    for holder in holders
    where Self.subnet(of: holder).flatMap({ absences[$0] }) ?? 0 >= Self.absenceCountMax {
      // What fails is there at the next look.
      _ = try? await service.release(nil, of: holder)
    }
  }
}
