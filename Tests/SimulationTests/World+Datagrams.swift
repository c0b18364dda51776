// SPDX-License-Identifier: Apache-2.0

import Inet
import Mesh
import TestSupport

/// Simulated delivery of overlay control frames.
extension World {
  private static let fastdpPort: UInt16 = 6784

  /// Returns a host's source address after NAT.
  private func visible(_ number: Int) -> UnderlaySocketAddress {
    guard let gateway = hosts[number].gateway else { return hosts[number].address }
    return UnderlaySocketAddress(gateway, port: UInt16(20_000 + number))
  }

  func send(_ probe: OverlayProbe, from number: Int) {
    let neighbours = hosts[number].machine.forwarding.neighbours
    guard let neighbour = neighbours.named(probe.peer) else {
      return expect(false, number, "the link of a probe is told")
    }
    let link = probe.overlay == .fastdp ? neighbour.fastdp : neighbour.sleeve
    guard let remote = link?.remote else {
      return expect(false, number, "a probe has somewhere to go")
    }
    traffic.countDatagram(probe.packetLength(isEncrypted: neighbour.isEncrypted))
    guard let other = receiver(of: probe.overlay, at: remote), passes(probe.overlay, number, other)
    else { return }
    let isEncrypted = neighbour.isEncrypted
    guard fits(probe, isEncrypted: isEncrypted, from: number, to: other, at: remote) else { return }
    let special = probe.heard(from: hosts[number].options.name, at: source(probe.overlay, number))
    let incarnation = hosts[other].incarnation
    let seal = link?.security?.sealing.map { Seal(key: $0, connectionUID: neighbour.connectionUID) }
    expect((seal != nil) == isEncrypted, number, "a probe is sealed if it has to be")
    for _ in 0..<(chance(of10000: conditions.duplicatesPer10000) ? 2 : 1) {
      let wait = chance(of10000: conditions.latePer10000) ? delay() * 20 : delay()
      let event =
        seal.map { Event.sealed(host: other, incarnation: incarnation, special, $0) }
        ?? .input(host: other, incarnation: incarnation, .special(special))
      schedule(event, after: wait)
    }
  }

  /// Returns the receiving host. Only sleeve traverses NAT, since VXLAN's source and destination
  /// ports differ.
  private func receiver(of overlay: OverlayKind, at remote: UnderlaySocketAddress) -> Int? {
    switch overlay {
    case .sleeve:
      host(at: remote.address).flatMap { visible($0) == remote ? $0 : nil }
        ?? hosts.indices.first { visible($0) == remote }
    case .fastdp:
      host(at: remote.address).flatMap {
        hosts[$0].gateway == nil && remote.port == Self.fastdpPort ? $0 : nil
      }
    }
  }

  private func source(_ overlay: OverlayKind, _ number: Int) -> UnderlaySocketAddress {
    var source = visible(number)
    if overlay == .fastdp { source.port = 49_152 + UInt16(number) }
    return source
  }

  private func passes(_ overlay: OverlayKind, _ number: Int, _ other: Int) -> Bool {
    let way = Conditions.Way(from: number, to: other)
    return hosts[other].life == .up && conditions.isOpen(number, other)
      && !conditions.deafForDatagrams.contains(way)
      && conditions.deafForOverlay[overlay]?.contains(way) != true
      && !chance(of10000: conditions.lossPer10000)
  }

  /// Whether a probe fits the path MTU or may be fragmented.
  private func fits(
    _ probe: OverlayProbe, isEncrypted: Bool, from number: Int, to other: Int,
    at remote: UnderlaySocketAddress
  ) -> Bool {
    let length = probe.packetLength(isEncrypted: isEncrypted)
    if probe.isFragmentable { return true }
    guard length <= hosts[number].options.underlayMTU else { return false }
    let pathMTU = conditions.pathMTUs[.init(from: number, to: other)] ?? 1500
    guard length > pathMTU else { return true }
    if conditions.hasRouters {
      let input = MeshInput.datagramTooLong(destination: remote, pathMTU: pathMTU)
      let incarnation = hosts[number].incarnation
      schedule(.input(host: number, incarnation: incarnation, input), after: delay())
    }
    return false
  }
}

extension [MeshForwardingState.Neighbour] {
  /// Binary search; the array is sorted by name.
  func named(_ name: PeerName) -> Element? {
    var (low, high) = (0, count)
    while low < high {
      let middle = (low + high) / 2
      if self[middle].name < name { low = middle + 1 } else { high = middle }
    }
    return low < count && self[low].name == name ? self[low] : nil
  }
}

extension OverlayProbe {
  /// Returns the outer IP packet's length.
  fileprivate func packetLength(isEncrypted: Bool) -> Int {
    if overlay == .fastdp, isEncrypted {
      // IPv4, SPI and sequence number, IV, UDP, VXLAN, trailer, padding to 4 bytes, tag.
      return 20 + 16 + (18 + frameLength + 3) / 4 * 4 + 16
    }
    return overlay == .fastdp ? frameLength + 36 : frameLength + 14 + (isEncrypted ? 30 : 6) + 28
  }

  /// Converts the probe to the control frame that the receiver sees.
  fileprivate func heard(
    from peer: PeerName, at source: UnderlaySocketAddress
  ) -> OverlayControlFrame {
    let content: OverlayControlFrame.Content =
      if let connectionUID {
        .heartbeat(
          connectionUID: connectionUID, announcedLength: overlay == .fastdp ? frameLength : 0)
      } else if frameLength == 60_001 { .fragmentationTest } else { .lengthTest }
    return OverlayControlFrame(
      overlay: overlay, peer: peer, source: source, frameLength: frameLength, content: content)
  }
}
