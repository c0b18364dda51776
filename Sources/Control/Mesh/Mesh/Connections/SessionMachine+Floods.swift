// SPDX-License-Identifier: Apache-2.0

// Neighbours tell each other which floods they want (docs/internals/floods.md). The mesh only
// carries the messages. What a neighbour has said ends with its session.
extension SessionMachine {
  static let floodInterestSubTag: UInt8 = 139

  mutating func setFloodInterest(_ bytes: [UInt8], _ context: inout MeshContext) {
    guard bytes != floodInterest else { return }
    floodInterest = bytes
    for session in all(where: { $0.peering != nil }) { sendFloodInterest(on: session, &context) }
  }

  mutating func sendFloodInterest(on session: SessionIdentifier, _ context: inout MeshContext) {
    guard let floodInterest, sharesFloodInterest(session, context) else { return }
    send(.overlayControl, [0, Self.floodInterestSubTag] + floodInterest, on: session, &context)
  }

  mutating func receiveFloodInterest(
    _ bytes: ArraySlice<UInt8>, on session: SessionIdentifier, _ context: inout MeshContext
  ) {
    guard sharesFloodInterest(session, context),
      let name = connections[session]?.peering?.features.name
    else { return context.counts.overlays.badControls += 1 }
    connections[session]?.peering?.hasToldInterest = true
    context.ownerEffects.append(.floodInterest(name, Array(bytes)))
  }

  /// Limited hosts are outside the broadcast trees, and may not learn other networks.
  private func sharesFloodInterest(_ session: SessionIdentifier, _ context: MeshContext) -> Bool {
    guard let connection: MeshConnection = connections[session], !connection.isLimited else {
      return false
    }
    return !context.options.isLimited
      && connection.peering?.features.extensions.contains(HandshakeFeatureFlag.floods) == true
  }
}
