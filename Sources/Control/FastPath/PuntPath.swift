// SPDX-License-Identifier: Apache-2.0

package import ControlTypes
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

  /// The second are for a daemon that starts while its predecessor's workers read the first.
  private static let names: [(near: String, far: String)] = [
    ("weft-near", "weft-far"), ("weft-near2", "weft-far2"),
  ]
  private static let offloads: Set<String> = [
    "tx-checksum-ip-generic", "tx-tcp-segmentation", "tx-tcp6-segmentation",
    "tx-tcp-ecn-segmentation",
  ]

  /// Makes a new pair, beside that of a predecessor if there is one.
  init(_ programs: TCPrograms, _ engine: any PuntPathEngine) throws(EngineFailure) {
    let names = Self.names[Self.link(named: Self.names[0].near) == nil ? 0 : 1]
    Self.remove(named: names.near)
    do {
      var netlink = try NetlinkSocket()
      var options = VethOptions(name: names.near, peerName: names.far)
      options.mtu = Int(UInt16.max)
      let ends = try [netlink.createVethPair(options), netlink.existingLink(named: names.far)]
      (near, far) = (ends[0].index, ends[1].index)
      try programs.attach(.puntSink, to: far.rawValue, named: names.far)
      for end in ends {
        try netlink.silence(end)
        try netlink.change(end.index, .up)
      }
      takesUDP = try engine.openPuntPath(
        at: near.rawValue, underlay: .underlay, backlogs: programs.backlogs)
      let kept = Self.offloads.union(takesUDP ? ["tx-udp-segmentation"] : [])
      try Offloads().finishFrames(of: names.near) { kept.contains($0) }
    } catch {
      Self.remove(named: names.near)
      throw EngineFailure("\(error)")
    }
  }

  /// Whether it is as it was left.
  var isIntact: Bool {
    guard var netlink = try? NetlinkSocket() else { return true }
    return (try? netlink.link(at: near))?.hasCarrier == true
      && TCPrograms.isAttached(to: far.rawValue)
  }

  /// Deletes the pair, if it is still there.
  func remove() {
    guard var netlink = try? NetlinkSocket() else { return }
    _ = try? netlink.deleteLink(near)
  }

  /// Deletes those of any daemon.
  static func removeAll() { for (near, _) in names { remove(named: near) } }

  private static func remove(named name: String) {
    guard var netlink = try? NetlinkSocket(), let link = link(named: name) else { return }
    _ = try? netlink.deleteLink(link.index)
  }

  private static func link(named name: String) -> HostNetwork.Link? {
    guard var netlink = try? NetlinkSocket() else { return nil }
    return try? netlink.link(named: name)
  }
}
