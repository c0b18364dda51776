// SPDX-License-Identifier: Apache-2.0

package import ControlPlane
package import Forwarding
import HostNetwork

/// An engine whose ports can receive by the punt path.
package protocol PuntPathEngine: ForwardingEngine {
  /// Has the workers read what is sent out of an interface with the mark of a port; returns whether
  /// that may be GSO packets of UDP.
  func openPuntPath(
    at interface: Int32, underlay: PortIndex, backlogs: WordMemory
  ) throws(EngineFailure) -> Bool
  /// Each ends one socket there, from any thread.
  var puntPathClosers: [@Sendable () -> Void] { get }
  /// Frames and GSO packets for which the punt path had no room.
  func puntPathDrops(of kind: PortKind) -> UInt64
  /// Frees a UDP port that a port of sockets has, which then only sends; false if it has not.
  func cedeUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) -> Bool
  /// Has it receive there again.
  func reclaimUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure)
}

/// The veth pair by which frames of all ports come to the engine, which sees them leave its near
/// end.
///
/// That end has just those offloads that the engine finishes, so the kernel finishes all others.
struct PuntPath: Sendable {
  /// Where frames for the engine are sent.
  let near: InterfaceIndex
  /// Where they end.
  let far: InterfaceIndex
  /// Whether the engine takes and sends GSO packets of UDP.
  let takesUDP: Bool

  private static let names: (near: String, far: String) = ("weft-near", "weft-far")
  private static let offloads: Set<String> = [
    "tx-checksum-ip-generic", "tx-tcp-segmentation", "tx-tcp6-segmentation",
    "tx-tcp-ecn-segmentation",
  ]

  /// Makes a new pair: a killed predecessor's filters lead to the old one, with its numbers of
  /// ports.
  init(_ programs: TrafficPrograms, _ engine: any PuntPathEngine) throws(EngineFailure) {
    Self.remove()
    do {
      var netlink = try NetlinkSocket()
      var options = VethOptions(name: Self.names.near, peerName: Self.names.far)
      options.mtu = Int(UInt16.max)
      let ends = try [netlink.createVethPair(options), netlink.existingLink(named: Self.names.far)]
      (near, far) = (ends[0].index, ends[1].index)
      try programs.attach(.puntSink, to: far.rawValue, named: Self.names.far)
      for end in ends {
        try netlink.silence(end)
        try netlink.change(end.index, .up)
      }
      takesUDP = try engine.openPuntPath(
        at: near.rawValue, underlay: .underlay, backlogs: programs.backlogs)
      let kept = Self.offloads.union(takesUDP ? ["tx-udp-segmentation"] : [])
      try Offloads().finishFrames(of: Self.names.near) { kept.contains($0) }
    } catch {
      Self.remove()
      throw EngineFailure("\(error)")
    }
  }

  /// Whether it is as it was left.
  var isIntact: Bool {
    guard var netlink = try? NetlinkSocket() else { return true }
    return (try? netlink.link(at: near))?.hasCarrier == true
      && TrafficPrograms.isAttached(to: far.rawValue)
  }

  /// Deletes the pair, if there is one.
  static func remove() {
    guard var netlink = try? NetlinkSocket(), let link = try? netlink.link(named: names.near) else {
      return
    }
    _ = try? netlink.deleteLink(link.index)
  }
}
