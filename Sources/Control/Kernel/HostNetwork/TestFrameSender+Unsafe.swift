// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
package import Inet
internal import Posix
internal import Synchronization

/// Sends self-test frames across a veth pair to the data plane's end.
///
/// A new container's pair is up only between `begin()` and `end()`, before it has addresses or is
/// used by the container.
///
/// The sockets keep the container's namespace alive, so release this object once the port is open.
///
/// Unsafe here: the frame bytes, which C reads during the call and does not retain.
package final class TestFrameSender: TestFrameSending {
  /// The MAC address of the sending end.
  package let source: MACAddress
  /// The MAC address of the data plane's end.
  package let destination: MACAddress
  /// The maximum frame length in bytes, including the Ethernet header.
  package let frameLengthMax: Int
  /// The sending end, in its own namespace.
  private let interface: InterfaceIndex
  /// The data plane's end, which `begin()` brings up; nil if the pair is already up.
  private let raisedHostEnd: InterfaceIndex?
  private let sockets: Mutex<Sockets>

  /// Both belong to the namespace they were opened in, whichever thread uses them.
  private struct Sockets: ~Copyable {
    var netlink: NetlinkSocket
    let packets: FileDescriptor
  }

  /// Sends from `end`, in the calling thread's namespace. With `raising`, both ends are down and
  /// are brought up for the test.
  init(from end: Link, to hostEnd: Link, raising: Bool) throws(HostNetworkError) {
    interface = end.index
    raisedHostEnd = raising ? hostEnd.index : nil
    source = end.mac ?? .zero
    destination = hostEnd.mac ?? .zero
    frameLengthMax = min(end.mtu, hostEnd.mtu) + 14
    let packets = FileDescriptor(
      owning: try shimCall("socket", subject: "test frames") { clinux_open_frame_sender() })
    sockets = Mutex(Sockets(netlink: try NetlinkSocket(), packets: packets))
  }

  /// Sends from weft0, which is already up.
  package convenience init(of pair: HostVethPair) throws(HostNetworkError) {
    try self.init(from: pair.host, to: pair.switchEnd, raising: false)
  }

  /// Brings both ends up if necessary.
  package func begin() throws(HostNetworkError) {
    guard let raisedHostEnd else { return }
    var host = try NetlinkSocket()
    try host.change(raisedHostEnd, .up)
    try change(.up)
  }

  /// Undoes `begin()`. Failures are ignored, as the pair will soon be up anyway.
  package func end() {
    guard let raisedHostEnd else { return }
    let down = LinkChanges(isUp: false)
    try? change(down)
    guard var host = try? NetlinkSocket() else { return }
    try? host.change(raisedHostEnd, down)
  }

  private func change(_ changes: LinkChanges) throws(HostNetworkError) {
    try sockets.withLock { (sockets) throws(HostNetworkError) in
      try sockets.netlink.change(interface, changes)
    }
  }

  /// Sends up to 64 consecutive frames of `length` bytes each. Returns the number sent.
  package func send(
    _ frames: [UInt8], length: Int
  ) throws(HostNetworkError) -> Int {
    precondition(length > 0 && frames.count.isMultiple(of: length), "whole frames")
    return try sockets.withLock { (sockets) throws(HostNetworkError) in
      let descriptor = sockets.packets.rawValue
      let count = try shimCall("sendmmsg", subject: "test frames") {
        unsafe frames.withUnsafeBytes { bytes in
          unsafe clinux_send_burst(
            descriptor, interface.rawValue, bytes.baseAddress, length, bytes.count / length)
        }
      }
      return Int(count)
    }
  }
}

extension PreparedInterface {
  /// Returns a sender on the container end, for use before `finish()`.
  package borrowing func testFrameSender() throws(HostNetworkError) -> TestFrameSender {
    let (hostEnd, name) = (hostEnd, record.containerInterface)
    return try namespace.run { () throws(HostNetworkError) in
      var netlink = try NetlinkSocket()
      let end = try netlink.existingLink(named: name)
      return try TestFrameSender(from: end, to: hostEnd, raising: true)
    }
  }
}
