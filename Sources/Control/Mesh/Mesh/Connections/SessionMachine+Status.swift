// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing

// Describes the sessions to users and to the data plane.
extension SessionMachine {
  /// A warning if any neighbour uses a different IPv6 prefix for containers.
  func prefixProblem(_ context: MeshContext) -> String? {
    let others: [String] = connections.values.compactMap(\.peering?.features).compactMap { one in
      let word: String? = one.extensions.first { $0.hasPrefix(HandshakeFeatureFlag.prefix) }
      let theirs = word.flatMap {
        ContainerIPv6Prefix(String($0.dropFirst(HandshakeFeatureFlag.prefix.count)))
      }
      return theirs == context.options.prefix
        ? nil : "\(one.name)(\(one.nickname.humanReadable)) has \(theirs?.description ?? "none")"
    }
    guard let first: String = others.min() else { return nil }
    return "containers on \(others.count) peers are unreachable over IPv6, because this host has "
      + "\(context.options.prefix.map { "the prefix \($0)" } ?? "no prefix") and \(first); set "
      + "ipam.ipv6_prefix to the same value on all hosts, as `weft launch --ipv6` does, and "
      + "restart weftd there"
  }

  /// The address at which to dial each neighbour. An inbound one is assumed to listen on our port.
  func neighbourAddresses(_ context: MeshContext) -> [PeerName: UnderlaySocketAddress] {
    sessionOfPeer.compactMapValues { session in
      connections[session].map {
        $0.dialed ?? UnderlaySocketAddress($0.remote.address, port: context.options.port)
      }
    }
  }

  func countsSoFar(_ context: MeshContext) -> MeshReport.Counts {
    connections.values.reduce(into: context.counts) { sum, connection in
      if let overlay = connection.peering?.overlay { sum.overlays.add(overlay.counts) }
    }
  }

  func line(_ session: SessionIdentifier, _ context: MeshContext) -> MeshReport.Connection? {
    guard let connection = connections[session], let peering = connection.peering else {
      return nil
    }
    var line = MeshReport.Connection(
      address: connection.remote.description, isOutbound: connection.isOutbound,
      state: peering.isEstablished ? .established : .pending)
    line.isEncrypted = connection.codec.sessionKey != nil
    line.suite = peering.overlay.suite?.name
    line.peer = peering.features.name
    line.nickname = peering.features.nickname
    line.overlay = peering.overlay.best.rawValue
    line.attributes = peering.overlay.attributes
    line.overlayReason = peering.overlay.reason
    if peering.fallback?.isWanted == true, peering.fallback?.isUDPDown == false {
      line.overlayReason = "over TCP, although UDP passes: see 'weft status paths'"
    }
    line.isSilent = connection.isSilent(at: context.now)
    line.isBehindNAT =
      !connection.isOutbound
      && connection.reflection.peerAddresses?.contains { $0.address == connection.remote.address }
        == false
    return line
  }

  func neighbour(
    _ session: SessionIdentifier, _ context: MeshContext
  ) -> MeshForwardingState.Neighbour? {
    guard let connection = connections[session], let peering = connection.peering else {
      return nil
    }
    let overlay = peering.overlay
    let words = peering.features.extensions
    var neighbour = MeshForwardingState.Neighbour(
      name: peering.features.name, connectionUID: peering.uid, local: connection.local,
      isEncrypted: overlay.isEncrypted, fastdp: overlay.fastdpLink,
      sleeve: overlay.sleeveLink, chosen: overlay.chosen,
      lacksGSO: !words.isEmpty && !words.contains(HandshakeFeatureFlag.segments),
      dropsECN: !words.isEmpty && !words.contains(HandshakeFeatureFlag.ecn),
      finishesChecksums: words.contains(HandshakeFeatureFlag.checksums))
    neighbour.trustedAddress = connection.trustedAddress
    neighbour.propagatesSleeveECN = words.contains(HandshakeFeatureFlag.sleeveECN)
    neighbour.isSurveyedUnencrypted = !overlay.isEncrypted && peering.features.answersSurveys
    neighbour.needsECNSurvey =
      peering.features.answersECNSurveys && overlay.sleeveLink?.isWorking == true
      && (peering.isMeasured || !overlay.isEncrypted)
    neighbour.isDistant = peering.isDistant
    neighbour.outlivesDaemon =
      context.options.outlivesDaemon && words.contains(HandshakeFeatureFlag.restart)
    return neighbour
  }
}
