// SPDX-License-Identifier: Apache-2.0

package import Components
package import Forwarding
import HostNetwork

/// An engine whose workers can receive frames punted by the tc programs.
package protocol PuntPathEngine: ForwardingEngine {
  /// Makes the workers read the frames sent out of `interface`, whose skb mark identifies the port.
  /// Returns whether they accept UDP GSO packets.
  func openPuntPath(
    at interface: Int32, underlay: PortIndex, memory: any PuntMemory
  ) throws(EngineFailure) -> Bool
  /// Closures that each close one punt socket. They may be called from any thread.
  var puntPathClosers: [@Sendable () -> Void] { get }
  /// Returns the number of frames and GSO packets dropped because the punt path was full.
  func puntPathDrops(of kind: PortKind) -> UInt64
  /// Unbinds a UDP port from a socket port, which can still send. Returns false if it was not
  /// bound.
  func cedeUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) -> Bool
  /// Rebinds a UDP port released by `cedeUDPPort`.
  func reclaimUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure)
}

/// The veth pair that carries punted frames from all ports. Workers capture them as they leave the
/// near end.
///
/// That end advertises only the offloads that the engine implements, so the kernel completes the
/// rest.
struct PuntPath: Sendable {
  /// The end to which the tc programs redirect frames.
  let inputEnd: InterfaceIndex
  /// The end at which frames are discarded.
  let discardEnd: InterfaceIndex

  /// Two sets of names, so that the old and new daemons can coexist during a handover.
  private static let names: [(inputEnd: String, discardEnd: String)] = [
    ("weft-near", "weft-far"), ("weft-near2", "weft-far2"),
  ]
  private static let offloads: Set<String> = [
    "tx-checksum-ip-generic", "tx-tcp-segmentation", "tx-tcp6-segmentation",
    "tx-tcp-ecn-segmentation",
  ]

  /// Creates the veth pair, leaving any old daemon's pair in place.
  init(_ programs: TCPrograms, _ engine: any PuntPathEngine) throws(EngineFailure) {
    let names = Self.names[Self.link(named: Self.names[0].inputEnd) == nil ? 0 : 1]
    Self.remove(named: names.inputEnd)
    do {
      var netlink = try NetlinkSocket()
      var options = VethOptions(name: names.inputEnd, peerName: names.discardEnd)
      options.mtu = Int(UInt16.max)
      let ends = try [
        netlink.createVethPair(options), netlink.existingLink(named: names.discardEnd),
      ]
      (inputEnd, discardEnd) = (ends[0].index, ends[1].index)
      try programs.attach(.puntSink, to: discardEnd.rawValue, named: names.discardEnd)
      for end in ends {
        try netlink.silence(end)
        try netlink.change(end.index, .up)
      }
      let takesUDP: Bool = try engine.openPuntPath(
        at: inputEnd.rawValue, underlay: .underlay, memory: programs)
      let kept = Self.offloads.union(takesUDP ? ["tx-udp-segmentation"] : [])
      try EthtoolOffloads().disableOffloads(of: names.inputEnd) { kept.contains($0) }
    } catch {
      Self.remove(named: names.inputEnd)
      throw EngineFailure("\(error)")
    }
  }

  /// Whether the pair is still up and has its tc program.
  var isIntact: Bool {
    guard var netlink = try? NetlinkSocket() else { return true }
    return (try? netlink.link(at: inputEnd))?.hasCarrier == true
      && TCPrograms.isAttached(to: discardEnd.rawValue)
  }

  func remove() {
    guard var netlink = try? NetlinkSocket() else { return }
    _ = try? netlink.deleteLink(inputEnd)
  }

  /// Deletes the punt paths of all daemons.
  static func removeAll() { for (inputEnd, _) in names { remove(named: inputEnd) } }

  private static func remove(named name: String) {
    guard var netlink = try? NetlinkSocket(), let link = link(named: name) else { return }
    _ = try? netlink.deleteLink(link.index)
  }

  private static func link(named name: String) -> HostNetwork.Link? {
    guard var netlink = try? NetlinkSocket() else { return nil }
    return try? netlink.link(named: name)
  }
}
