// SPDX-License-Identifier: Apache-2.0

public import Inet

extension MeshStateMachine {
  /// This host's NAT and the address outside of it; nil until a neighbour has seen a datagram.
  public var nat: (mapping: NATMapping, address: UnderlaySocketAddress)? {
    let candidates: PathCandidates = candidates
    return (candidates.outside ?? candidates.reflected.first).map { (candidates.mapping, $0) }
  }

  func addDirectPaths(to report: inout MeshReport) {
    for (name, peer) in direct.peers.sorted(by: { $0.key < $1.key }) {
      guard let path: DirectPath = peer.path, path.canCarry else { continue }
      report.paths[name] = MeshPathStatus(
        kind: .direct, roundTrip: path.roundTrip, mtu: path.search.mtu)
      guard topology.peers[name] == nil else { continue }
      report.peers.append(
        PeerDescription(
          name: name, nickname: peer.nickname, uid: peer.uid, version: 0, shortID: nil,
          connections: []))
    }
  }

  var gossipProblem: String? {
    let names: [String] = direct.peers.compactMap { name, peer in
      peer.hasGossip || !peer.finder.prober.hasPath
        ? nil : "\(name)(\(peer.nickname.humanReadable))"
    }
    guard let first: String = names.min() else { return nil }
    return
      "no TCP session leads to \(first)\(names.count > 1 ? " and \(names.count - 1) more" : "")"
      + ": traffic continues on the direct path, but changes to names, addresses and policies "
      + "wait; start a host that both can connect to"
  }
}
