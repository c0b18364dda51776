// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Inet
import Sealing
import Wire
import Workloads

/// Decrypts and verifies ESP packets or sleeve datagrams as the remote peer would.
final class EncryptedPacketVerifier {
  private let keys = FrameKeys()
  private let place: UInt16
  private let tunnel: Tunnel
  private let link: WeftTransport.PeerLink

  /// Creates a reader for packets from the first host, the tunnel's local end.
  init(_ tunnel: Tunnel, by overlay: Overlay) throws {
    guard let link = try WeftTransport.encrypted(by: overlay, isFirst: false).link,
      let opening: FrameKey = link.keys?.opening, let place: UInt16 = keys.add(opening)
    else { throw ScenarioError(.unavailable, "there is no room for the far end's key") }
    (self.tunnel, self.link, self.place) = (tunnel, link, place)
  }

  /// The VNI within an ESP packet.
  var network: VirtualNetwork? {
    guard let sender = link.remote.laboratoryShortID, let receiver = link.own.laboratoryShortID
    else { return nil }
    return VirtualNetwork(from: sender, to: receiver)
  }

  /// Returns the inner frames, or nil if the packet is invalid.
  func frames(in packet: [UInt8]) -> [[UInt8]]? {
    guard let ethernet = EthernetHeader(packet.span), ethernet.source == tunnel.localMAC,
      ethernet.destination == tunnel.remoteMAC,
      let outer = IPv4Header(packet.span.extracting(EthernetHeader.length...)),
      outer.source == tunnel.local, outer.destination == tunnel.remote
    else { return nil }
    return link.overlay == .sleeve ? frames(inSleeve: packet) : frame(inESP: packet).map { [$0] }
  }

  private func opened(_ sealed: ArraySlice<UInt8>) -> [UInt8]? {
    var text: [UInt8] = Array(sealed)
    var bytes: MutableSpan<UInt8> = text.mutableSpan
    let isAuthentic: Bool = keys.open(&bytes, key: place) == .done
    return isAuthentic ? text : nil
  }

  private func frame(inESP packet: [UInt8]) -> [UInt8]? {
    guard case .opened(let esp) = parseESP(packet.span),
      let text: [UInt8] = opened(packet[esp.offset..<esp.offset + esp.length]),
      let inner = ParsedVXLAN(packet: text.span, source: esp.source, destination: esp.destination),
      inner.destinationPort == WeftTransport.meshPort, inner.network == network
    else { return nil }
    return Array(text[inner.innerOffset..<inner.innerOffset + inner.innerLength])
  }

  private func frames(inSleeve packet: [UInt8]) -> [[UInt8]]? {
    guard let text: [UInt8] = opened(packet.dropFirst(SleeveEncapsulation.length)) else {
      return nil
    }
    var (frames, offset): ([[UInt8]], Int) = ([], FrameKey.Layout.sleeveTextOffset)
    while offset < text.count {
      guard let header = SleeveRecordHeader(text.span.extracting(offset...)) else { return nil }
      let record = SleeveRecordFields(header)
      guard record.source == link.remote, record.destination == link.own else { return nil }
      let start: Int = offset + SleeveRecordHeader.length
      offset = start + Int(record.frameLength)
      frames.append(Array(text[start..<offset]))
    }
    return frames
  }
}
