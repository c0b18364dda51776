// SPDX-License-Identifier: Apache-2.0

import Forwarding
import HostNetwork

/// A veth pair between a port's own interface and the engine.
///
/// An XDP program on the interface itself would end its offloads. The near end has none, so the
/// kernel cuts large segments and writes checksums for just those frames that the engine gets.
struct Detour {
  /// Where frames for the engine are sent, and where those of the engine arrive.
  let near: Link
  /// Where the engine's sockets are.
  let far: Link

  /// Before the number of the port, in the names of the two ends.
  private static let prefixes: (near: String, far: String) = ("weft-near", "weft-far")

  /// Makes a port's pair, or takes the one that is there if it fits.
  init(
    of port: PortIndex, mtu: Int, queueCount: Int, _ programs: TrafficPrograms
  ) throws(HostNetworkError) {
    var netlink = try NetlinkSocket()
    var options = VethOptions(
      name: "\(Self.prefixes.near)\(port.number)", peerName: "\(Self.prefixes.far)\(port.number)")
    (options.mtu, options.queueCount) = (mtu, queueCount)
    var found = try netlink.link(named: options.name)
    if let old = found, old.mtu != mtu || old.receiveQueueCount != queueCount {
      _ = try netlink.deleteLink(old.index)
      found = nil
    }
    near = if let found { found } else { try netlink.createVethPair(options) }
    far = try netlink.existingLink(named: options.peerName)
    try Offloads().finishFrames(of: near.name)
    try programs.attach(.detour, to: near.index.rawValue, named: near.name)
    for end in [near, far] where !end.isUp {
      try netlink.silence(end)
      try netlink.change(end.index, .up)
    }
  }

  /// What the engine is asked to open for a port.
  func request(insteadOf wanted: PortRequest) -> PortRequest {
    var request = wanted
    request.interface = far.name
    request.interfaceIndex = UInt32(far.index.rawValue)
    request.queues = QueueCounts(receive: far.receiveQueueCount, transmit: far.transmitQueueCount)
    request.recount = { nil }
    request.modeSource = wanted.kind == .station ? .present : .driver
    request.needsNative = false
    return request
  }

  /// Whether it is as it was left, with the engine's XDP program of this number.
  func isIntact(program: UInt32) -> Bool {
    guard var netlink = try? NetlinkSocket(), let end = try? netlink.link(at: far.index) else {
      return false
    }
    return end.hasCarrier && end.program?.identifier == program
      && TrafficPrograms.isAttached(to: near.index.rawValue)
  }

  /// Deletes pairs of other ports than these, each of which takes the kernel some 20 ms; returns
  /// whether some are left.
  @discardableResult
  static func remove(except ports: Set<PortIndex>, atMost count: Int) -> Bool {
    guard var netlink = try? NetlinkSocket(), let links = try? netlink.links() else { return true }
    let idle = links.filter { link in
      link.kind == "veth" && link.name.hasPrefix(prefixes.near)
        && UInt16(link.name.dropFirst(prefixes.near.count)).map { !ports.contains(PortIndex($0)) }
          == true
    }
    return idle.prefix(count).count { (try? netlink.deleteLink($0.index)) != nil } < idle.count
  }
}
