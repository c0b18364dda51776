// SPDX-License-Identifier: Apache-2.0

import Inet
import Wire

/// The UDP route that a survey examines.
struct SurveyTarget: Sendable, Equatable {
  let remote: UnderlaySocketAddress
  /// Nil for the session's route, which alone has lanes with source ports.
  var route: PathRoute?
  /// The connection UID if the link is unencrypted.
  var token: UInt64?
  var answersECNSurveys: Bool

  var isEncrypted: Bool { token == nil }
  /// How long the finding of a bad port outlasts the load. Encrypted frames can do without the
  /// lanes' ports, while VXLAN would return to the bad path.
  var portLifetime: Duration { .seconds(isEncrypted ? 30 : 600) }

  /// Returns the control frame of a probe or an echo, after any padding.
  func datagrams(of probe: SurveyProbe, to peer: PeerName) -> [OverlayProbe] {
    var last = OverlayProbe(
      overlay: .sleeve, peer: peer, frameLength: SleeveControlFrame.heartbeatLength,
      connectionUID: probe.bits(token: token ?? 0))
    let port: UInt8 = probe.isEcho ? probe.replyPort : probe.subject
    (last.route, last.testsMeshPort) = (route, !probe.isEcho && port == SurveyProbe.meshPort)
    if port < SurveyProbe.meshPort, route == nil { last.lane = port }
    if !probe.isEcho { last.ecn = probe.ecn ?? 0 }
    guard port == SurveyProbe.batch || port == SurveyProbe.singles else { return [last] }
    let length: Int =
      port == SurveyProbe.batch
      ? SegmentationPadding.batchedLength : SegmentationPadding.singleLength
    var padding = OverlayProbe(overlay: .sleeve, peer: peer, frameLength: length)
    padding.route = route
    return Array(repeating: padding, count: SegmentationPadding.count) + [last]
  }
}

extension MeshView {
  /// Returns the route of the session's sleeve link; nil unless the peer answers surveys.
  func sessionSurveyTarget(of name: PeerName) -> SurveyTarget? {
    guard let peering = peering(with: name), peering.features.answersSurveys,
      let remote: UnderlaySocketAddress = peering.overlay.sleeveRemote
    else { return nil }
    return SurveyTarget(
      remote: remote, token: peering.overlay.isEncrypted ? nil : peering.uid,
      answersECNSurveys: peering.features.answersECNSurveys)
  }
}

extension PathMachine {
  /// Returns the UDP route that frames take or would take; nil unless the peer answers surveys.
  func surveyTarget(of name: PeerName, _ mesh: MeshView) -> SurveyTarget? {
    let features: HandshakeFeatures? = mesh.peering(with: name)?.features
    let offer: PathOffer? = direct.peers[name]?.finder.remote
    guard features?.answersSurveys ?? offer?.answersSurveys ?? false else { return nil }
    let path: UDPPath? = tables[name]?.directPath
    if path == nil, let target: SurveyTarget = mesh.sessionSurveyTarget(of: name) { return target }
    return (path ?? tables[name]?.prober.path).map {
      SurveyTarget(
        remote: $0.route.remote, route: $0.route,
        answersECNSurveys: features?.answersECNSurveys ?? offer?.answersECNSurveys ?? false)
    }
  }
}
