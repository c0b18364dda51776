// SPDX-License-Identifier: Apache-2.0

import Inet
import Mesh
@testable import Sealing

/// The key and connection of a simulated encrypted frame.
struct Seal: Sendable {
  let key: FrameKey
  let connectionUID: UInt64
}

extension World {
  /// Decrypts a frame. The data plane does so even while the control plane is stalled.
  func open(_ special: OverlayControlFrame, _ seal: Seal, at number: Int) {
    let neighbours = hosts[number].machine.forwarding.neighbours
    // Ignore frames of closed connections.
    guard let neighbour = neighbours.named(special.peer),
      neighbour.connectionUID == seal.connectionUID
    else { return }
    let link = special.overlay == .fastdp ? neighbour.fastdp : neighbour.sleeve
    let isOpened = link?.security?.openings.contains { $0.opens(seal.key) } ?? false
    expect(isOpened, number, "a frame of a connection that there is can be opened")
    if isOpened { give(.special(special), to: number) }
  }

  /// Checks that each encrypted link has one or two decryption keys and that SPIs are unique.
  func judgeKeys(_ number: Int, _ forwarding: MeshForwardingState) {
    var identifiers: [UInt32] = []
    for neighbour in forwarding.neighbours {
      for link in [neighbour.fastdp, neighbour.sleeve].compactMap(\.self) {
        expect(
          (link.security != nil) == neighbour.isEncrypted, number,
          "links are sealed as connections are")
        guard let security = link.security else { continue }
        expect(1...2 ~= security.openings.count, number, "one key opens, or two")
        expect(
          security.openings.allSatisfy { !$0.isEncrypting }
            && security.sealing?.isEncrypting != false,
          number, "keys have one direction")
        identifiers += security.openings.filter { $0.layout == .esp }.map(\.identifier)
      }
    }
    expect(Set(identifiers).count == identifiers.count, number, "no SPI is used twice")
  }
}

extension FrameKey {
  /// Whether this key decrypts frames encrypted with `sealing`.
  fileprivate func opens(_ sealing: FrameKey) -> Bool {
    suite == sealing.suite && layout == sealing.layout && identifier == sealing.identifier
      && secret == sealing.secret && salt == sealing.salt
  }
}
