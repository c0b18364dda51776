// SPDX-License-Identifier: Apache-2.0

import Inet

/// Neighbours' recent reports of links with late heartbeats.
///
/// Such a link stays in the topology for another 5 s. Reports are requested only while a user is
/// watching, to avoid adding load to an overloaded mesh.
struct LateHeartbeatReports: Sendable {
  /// The minimum interval between requests.
  fileprivate static let pause: Duration = .milliseconds(500)
  /// How long a report stays valid.
  private static let lifetime: Duration = .seconds(2)

  /// When the neighbours were last asked for reports; nil if never.
  fileprivate var askedAt: MeshInstant?
  /// Each neighbour's latest list of peers with late heartbeats, and its arrival time.
  var reportsByNeighbour: [PeerName: (names: [PeerName], time: MeshInstant)] = [:]

  /// Returns the unexpired reports.
  func current(at now: MeshInstant) -> [PeerName: [PeerName]] {
    reportsByNeighbour.compactMapValues {
      $0.time.duration(to: now) < Self.lifetime ? $0.names : nil
    }
  }
}

extension GossipMachine {
  /// Requests late-heartbeat reports from digest-capable neighbours, subject to a rate limit.
  mutating func requestSilentLinks(_ context: inout MeshContext) {
    guard
      silentLinks.askedAt?.advanced(by: LateHeartbeatReports.pause) ?? context.now <= context.now
    else {
      return
    }
    silentLinks.askedAt = context.now
    send(
      .silentWanted, to: neighbours.keys.filter { compares(.topology, with: $0) }.sorted(), &context
    )
  }

  mutating func sendSilentLinks(
    _ names: [PeerName], to neighbour: PeerName, _ context: inout MeshContext
  ) {
    if !names.isEmpty { send(.silent(names.sorted()), to: [neighbour], &context) }
  }

  /// Stores a neighbour's late-heartbeat report, ignoring links that are not in the topology.
  mutating func handle(silent names: [PeerName], from neighbour: PeerName, _ context: MeshContext) {
    let known: PeerDescription? = topology.peers[neighbour]
    silentLinks.reportsByNeighbour[neighbour] = (
      names.filter { known?.connection(with: $0) != nil }, context.now
    )
  }
}
