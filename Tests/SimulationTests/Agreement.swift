// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh

/// Invariants of a converged mesh.
extension World {
  /// Whether each of these hosts has an established connection with each other one.
  func isFullMesh(_ numbers: [Int]) -> Bool {
    numbers.allSatisfy { hosts[$0].established.count == numbers.count - 1 }
      && numbers.allSatisfy { hosts[$0].established.isSubset(of: namesOf(numbers)) }
  }

  private func namesOf(_ numbers: [Int]) -> Set<PeerName> {
    Set(numbers.map { hosts[$0].options.name })
  }

  /// Whether each host's topology contains exactly these hosts.
  func isOnlyAware(of numbers: [Int]) -> Bool {
    guard numbers.allSatisfy({ hosts[$0].machine.gossip.topology.peers.count == numbers.count })
    else {
      return false
    }
    let names = namesOf(numbers)
    return numbers.allSatisfy {
      hosts[$0].machine.gossip.topology.peers.keys.allSatisfy(names.contains)
    }
  }

  /// Describes the first inconsistency among all running hosts of a partition, or returns nil.
  func disagreement(among numbers: [Int]) -> String? {
    guard isOnlyAware(of: numbers) else {
      let number = numbers.first { !isOnlyAware(of: numbers, $0) } ?? 0
      return "host \(number) knows \(hosts[number].machine.gossip.topology.peers.count) peers of"
        + " \(numbers.count), or others"
    }
    return disagreementAboutPeers(numbers) ?? disagreementAboutWays(numbers)
      ?? numbers.first(where: hasOutdatedLinks).map { "host \($0) forwards by outdated links" }
  }

  private func hasOutdatedLinks(_ number: Int) -> Bool {
    var machine = hosts[number].machine
    machine.staleLinks = Set(machine.sessions.connections.keys)
    machine.renewForwarding()
    return machine.forwarding.neighbours != hosts[number].machine.forwarding.neighbours
  }

  private func isOnlyAware(of numbers: [Int], _ number: Int) -> Bool {
    Set(hosts[number].machine.gossip.topology.peers.keys) == namesOf(numbers)
  }

  private func disagreementAboutPeers(_ numbers: [Int]) -> String? {
    var owners: [ShortID: Int] = [:]
    for number in numbers {
      let own = hosts[number].machine.gossip.topology.own
      for other in numbers {
        let known = hosts[other].machine.gossip.topology.peers[own.name]
        guard known?.version == own.version else {
          return "host \(other) knows version \(known?.version ?? 0) of host \(number), not"
            + " \(own.version)"
        }
        guard known == own else { return "host \(other) knows something else of host \(number)" }
      }
      guard let shortID = own.shortID else { return "host \(number) has no short number" }
      if let other = owners.updateValue(number, forKey: shortID) {
        return "hosts \(other) and \(number) have the same short number"
      }
    }
    return nil
  }

  private func disagreementAboutWays(_ numbers: [Int]) -> String? {
    var hostOf: [PeerName: Int] = [:]
    for number in numbers { hostOf[hosts[number].options.name] = number }
    for source in numbers {
      for destination in numbers where destination != source {
        if let loss = lossOfPacket(from: source, to: destination, hostOf: hostOf) { return loss }
      }
      if let problem = problemOfFlood(from: source, hostOf: hostOf) { return problem }
    }
    return nil
  }

  /// Describes the established connections lost since `moment`.
  func flapping(since moment: MeshInstant) -> [String] {
    var counts: [String: Int] = [:]
    for loss in losses where loss.at >= moment {
      counts["host \(loss.host) lost \(loss.peer)", default: 0] += 1
    }
    return counts.map { "\($0.key) \($0.value) times" }.sorted()
  }
}
