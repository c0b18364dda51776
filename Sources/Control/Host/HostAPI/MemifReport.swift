// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The connection state and client settings of a memif port.
package struct MemifReport: Codable, Sendable, Equatable {
  /// An absolute path, or `@` followed by an abstract name in the client's network namespace.
  package var socket: String
  package var connected: Bool
  /// In bytes, excluding the Ethernet header.
  package var mtu: Int
  /// The `--vdev=` value for a DPDK client.
  package var vdev: String

  /// `mac` is the source address that the client must use.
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

/// Defaults and validation for memif socket names.
package enum MemifName {
  /// The default socket of DPDK's memif client.
  package static let usual: String = "@/run/memif.sock"
  package static let defaultInterface: String = "memif0"
  /// The size of `sun_path` minus the terminating NUL.
  package static let lengthMax: Int = 107

  /// Describes valid socket paths in error messages.
  package static let acceptedPath: String =
    "an absolute path of at most \(lengthMax) bytes, without blanks and commas"
  /// Describes valid paths and abstract names in error messages.
  package static let accepted: String =
    "\(acceptedPath), or @ and an abstract name in the network namespace like \(usual)"

  /// Returns an error message if the socket name is invalid. Abstract names require a container
  /// namespace, because on the host every user could connect.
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
