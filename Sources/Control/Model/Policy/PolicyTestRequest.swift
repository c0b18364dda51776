// SPDX-License-Identifier: Apache-2.0

package import APICore

/// The body of `POST /policies/test`, which asks whether policies would allow a connection.
package struct PolicyTestRequest: StrictRequest {
  /// The client: an address, a container's name, or a pod as `namespace/name`.
  package var from: String
  /// The server: like `from`, or a service's name.
  package var to: String
  /// The destination port and protocol, like `80`, `53/udp` or `icmp`.
  package var port: String

  /// Every JSON key and what it accepts.
  package static let fields: [(name: String, accepted: String)] = [
    ("from", "an address, a container's name, or a pod as namespace/name"),
    ("to", "an address, a container's or service's name, or a pod or Service as namespace/name"),
    ("port", "a port like 80, 53/udp, 9/sctp or icmp"),
  ]

  package init(from: String, to: String, port: String) {
    self.from = from
    self.to = to
    self.port = port
  }

  /// Parses `port` into an IP protocol number and a port number.
  package func numbers() throws(RequestValidationError) -> (transport: UInt8, port: UInt16) {
    let parts = port.uppercased().split(separator: "/", maxSplits: 1).map(String.init)
    if parts == ["ICMP"] { return (1, 0) }
    guard let number = UInt16(parts.first ?? ""), number > 0,
      let transport = parts.count == 2 ? PolicyPortProtocol(rawValue: parts[1]) : .tcp
    else {
      throw Self.invalid("port", "invalid port")
    }
    return (transport.number, number)
  }
}
