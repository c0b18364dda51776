// SPDX-License-Identifier: Apache-2.0

import Inet

/// What neighbours have lately said of their links whose heartbeats are late.
///
/// The topology has such a link until it is given up, 5 s later. Neighbours are asked only while
/// somebody watches, so that a mesh which is short of time gets nothing more to do.
struct LateHeartbeatReports: Sendable {
  /// Between two questions, at least.
  fileprivate static let pause: Duration = .milliseconds(500)
  /// For how long an answer holds.
  private static let lifetime: Duration = .seconds(2)

  fileprivate var askedAt: MeshInstant?
  /// By the neighbour that has answered.
  var answers: [PeerName: (names: [PeerName], time: MeshInstant)] = [:]

  /// The answers that still hold.
  func current(at now: MeshInstant) -> [PeerName: [PeerName]] {
    answers.compactMapValues { $0.time.duration(to: now) < Self.lifetime ? $0.names : nil }
  }
}

extension MeshStateMachine {
  /// Asks all neighbours that have digests, unless that has just been done.
  mutating func requestSilentLinks() {
    guard silentLinks.askedAt?.advanced(by: LateHeartbeatReports.pause) ?? now <= now else {
      return
    }
    silentLinks.askedAt = now
    send(.silentWanted, to: comparedChannels.keys.filter { compares(.topology, with: $0) }.sorted())
  }

  /// Answers a neighbour's question.
  mutating func sendSilentLinks(to neighbour: PeerName) {
    let names: [PeerName] = sessionOfPeer.compactMap {
      connections[$0.value]?.isSilent(at: now) == true ? $0.key : nil
    }
    if !names.isEmpty { send(.silent(names.sorted()), to: [neighbour]) }
  }

  /// Keeps an answer, as far as it is about links that the topology has.
  mutating func handle(silent names: [PeerName], from neighbour: PeerName) {
    let known: PeerDescription? = topology.peers[neighbour]
    silentLinks.answers[neighbour] = (names.filter { known?.connection(with: $0) != nil }, now)
  }
}
