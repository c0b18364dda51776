// SPDX-License-Identifier: Apache-2.0

package import Inet

/// What the client of a memif port needs to know, and whether it is there.
package struct MemifReport: Codable, Sendable, Equatable {
  /// Where it connects: an absolute path, or `@` and an abstract name in its network namespace.
  package var socket: String
  /// Whether a client is connected.
  package var connected: Bool
  /// The longest packet that it may send and is sent, in bytes without the Ethernet header.
  package var mtu: Int
  /// What to give a program of DPDK behind `--vdev=`.
  package var vdev: String

  /// Describes the port whose client is to send from `mac`.
  package init(socket: String, mac: MACAddress, mtu: Int, connected: Bool = false) {
    self.socket = socket
    self.connected = connected
    self.mtu = mtu
    let place: String =
      switch socket {
      case MemifName.usual: ""
      case _ where socket.hasPrefix("@"): ",socket=\(socket.dropFirst())"
      default: ",socket=\(socket),socket-abstract=no"
      }
    vdev = "net_memif\(place),mac=\(mac)"
  }
}

/// The name of a memif port's socket.
package enum MemifName {
  /// Where DPDK's client connects unless it is told otherwise.
  package static let usual: String = "@/run/memif.sock"
  /// What a memif port is called in its container unless somebody says otherwise.
  package static let defaultInterface: String = "memif0"
  /// Bytes that the kernel has room for, less a terminating zero.
  package static let lengthMax: Int = 107

  /// What can be typed where there need not be a container.
  package static let acceptedPath: String =
    "an absolute path of at most \(lengthMax) bytes, without blanks and commas"
  /// What can be typed.
  package static let accepted: String =
    "\(acceptedPath), or @ and an abstract name in the network namespace like \(usual)"

  /// Why no socket can be called so; nil if one can.
  ///
  /// An abstract name on the host would be open to all its users, so it needs `hasNamespace`.
  package static func problem(of name: String, hasNamespace: Bool) -> String? {
    let bytes: String.UTF8View = name.utf8
    if bytes.first == UInt8(ascii: "@") {
      if !hasNamespace { return "is abstract, and there is no network namespace for it" }
      if bytes.count == 1 { return "is empty after the @" }
    } else {
      if bytes.first != UInt8(ascii: "/") { return "is not an absolute path" }
      if bytes.last == UInt8(ascii: "/") { return "names a directory" }
    }
    if bytes.count > lengthMax { return "is \(bytes.count) bytes long" }
    // A comma would end the value in DPDK's arguments.
    let isPlain: Bool = bytes.allSatisfy { 0x21...0x7E ~= $0 && $0 != UInt8(ascii: ",") }
    return isPlain ? nil : "contains a space, a comma or a character that is not printable ASCII"
  }
}
