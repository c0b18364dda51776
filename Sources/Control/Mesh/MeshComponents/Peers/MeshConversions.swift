// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Logging
internal import Mesh
internal import MeshAPI

// Translates between the types of `Mesh` and those of the workers, the API and the log.

extension OverlayControlFrame {
  init(_ frame: ControlFrame) {
    let content: Content =
      switch frame.kind {
      case .heartbeat:
        .heartbeat(
          connectionUID: frame.connectionUID, announcedLength: Int(frame.announcedLength))
      case .fragmentationTest: .fragmentationTest
      case .damagedFragmentationTest: .damagedFragmentationTest
      case .lengthTest: .lengthTest
      }
    self.init(
      overlay: OverlayKind(frame.overlay), peer: PeerName(bits: frame.name),
      source: UnderlaySocketAddress(frame.sourceAddress, port: frame.sourcePort),
      frameLength: Int(frame.frameLength), content: content)
    isMarked = frame.isMarked
  }
}

extension MeshStateMachine {
  var natReport: NATReport? {
    guard let nat else { return nil }
    let mapping: NATReport.Mapping =
      switch nat.mapping {
      case .untranslated: .untranslated
      case .portPreserving: .portPreserving
      case .endpointIndependent: .endpointIndependent
      case .undetermined: .undetermined
      case .endpointDependent: .endpointDependent
      }
    return NATReport(mapping: mapping, address: nat.address.description)
  }
}

extension Logger {
  func log(_ note: MeshLogMessage) {
    let level: Logger.Level =
      switch note.level {
      case .debug: .debug
      case .info: .info
      case .warning: .warning
      }
    log(
      level: level, "\(note.text)", metadata: note.details.mapValues { "\($0)" })
  }
}
