// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The body of `POST /services`, which forwards a host port into or out of the overlay. Also the
/// storage format.
package struct PortForwardRequest: StrictRequest {
  package enum Direction: String, Codable, Sendable {
    /// External clients reach an overlay target through any address of this host.
    case export
    /// Containers reach an external target through this host's overlay addresses.
    case `import`
  }

  package enum Transport: String, Codable, Sendable {
    case tcp
    case udp
  }

  /// The name of the export or import; for an import, also its DNS name.
  package var name: String
  package var direction: Direction
  package var transport: Transport
  /// The port on this host that clients connect to.
  package var port: UInt16
  /// Where an export is open; nil for all addresses of this host.
  package var scope: PortScope?
  package var target: PortForwardDestination

  /// The ports that clients connect to.
  package var ports: PortRange { PortRange(port, count: target.ports.count) }

  /// The maximum number of exports and imports per host.
  package static let countMax: Int = 1024

  package init(
    name: String, direction: Direction, transport: Transport, port: UInt16,
    target: PortForwardDestination
  ) {
    self.name = name
    self.direction = direction
    self.transport = transport
    self.port = port
    self.target = target
  }

  package static let fields: [(name: String, accepted: String)] = [
    (name: "name", accepted: "1 to 63 lowercase letters, digits and hyphens"),
    (name: "direction", accepted: "export or import"),
    (name: "transport", accepted: "tcp or udp"),
    (name: "port", accepted: "a port from 1 to 65535"),
    (name: "scope", accepted: "for an export, \(PortScope.accepted)"),
    (name: "target", accepted: PortForwardDestination.accepted),
  ]

  package init(from decoder: any Decoder) throws {
    try Self.rejectUnknownFields(decoder)
    let container = try decoder.container(keyedBy: CodingKeys.self)
    name = try container.decode(String.self, forKey: .name)
    direction = try container.decode(Direction.self, forKey: .direction)
    transport = try container.decodeIfPresent(Transport.self, forKey: .transport) ?? .tcp
    target = try container.decode(PortForwardDestination.self, forKey: .target)
    port = try container.decodeNumber(UInt16.self, forKey: .port, of: Self.self) ?? target.port
    scope = try container.decodeIfPresent(PortScope.self, forKey: .scope)
  }

  /// Throws unless the name is a lowercase DNS label.
  package static func check(name: String) throws(RequestValidationError) {
    let isLabel = name.utf8.allSatisfy { 48...57 ~= $0 || 97...122 ~= $0 || $0 == 45 }
    guard isLabel, 1...63 ~= name.utf8.count else {
      throw Self.invalid("name", "invalid service name")
    }
  }

  package func check() throws(RequestValidationError) {
    try Self.check(name: name)
    guard port > 0 else {
      throw Self.invalid("port", "port 0 is invalid")
    }
    guard ports.count == 1 && target.ports.count == 1 || ports == target.ports else {
      throw RequestValidationError(
        "a range cannot be remapped", field: "port", accepted: "\(target.port), or no port")
    }
    guard ports.count == 1 || scope?.isLoopback != true else {
      throw RequestValidationError(
        "a range cannot be at a loopback address", field: "scope", accepted: "another address")
    }
    guard scope == nil || direction == .export else {
      throw Self.invalid("scope", "an import is open at the host's overlay addresses")
    }
  }
}

/// The body of `PUT /services/NAME`, which sends new connections to another target.
package struct PortForwardRetargetRequest: StrictRequest {
  package var target: PortForwardDestination

  package static let fields: [(name: String, accepted: String)] = [
    (name: "target", accepted: PortForwardDestination.accepted)
  ]

  package init(target: PortForwardDestination) { self.target = target }
}

/// The destination of an export or import, written `HOST:PORT[-PORT]`.
package struct PortForwardDestination: RawRepresentable, Codable, Hashable, Sendable {
  /// A DNS name or IPv4 address.
  package var host: String
  package let ports: PortRange

  package var port: UInt16 { ports.first }
  /// Describes the syntax in error messages.
  package static let accepted: String =
    "a name or non-loopback IPv4 address with a port, like db:5432 or 192.0.2.3:80, or a range"

  package var rawValue: String { "\(host):\(ports)" }

  package init?(rawValue text: String) {
    let parts = text.split(separator: ":", omittingEmptySubsequences: false)
    guard parts.count == 2, let ports = PortRange(parts[1]) else { return nil }
    host = String(parts[0])
    self.ports = ports
    let hasLetter = host.utf8.contains { 97...122 ~= $0 | 0x20 }
    let isName = host.utf8.allSatisfy {
      48...57 ~= $0 || 97...122 ~= $0 | 0x20 || "-_.".utf8.contains($0)
    }
    guard IPv4Address(host)?.isUnicast ?? (isName && hasLetter && host.utf8.count <= 253) else {
      return nil
    }
  }
}

/// An export or import with its resolved target.
package struct PortForwardReport: Codable, Equatable, Sendable {
  package var service: PortForwardRequest
  /// The target's addresses. If empty, connections are refused.
  package var addresses: [IPv4Address]

  package init(_ service: PortForwardRequest, addresses: [IPv4Address]) {
    self.service = service
    self.addresses = addresses
  }
}
