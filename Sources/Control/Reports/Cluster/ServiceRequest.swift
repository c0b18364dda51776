// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The body of `POST /services`: have a port of this host lead elsewhere.
///
/// It is also what the store keeps of a service.
package struct ServiceRequest: StrictRequest {
  /// Who reaches whom.
  package enum Direction: String, Codable, Sendable {
    /// Machines outside reach a target on the overlay, at any address of this host.
    case export
    /// Containers reach a target outside, at this host's addresses on the overlay.
    case `import`
  }

  /// What the ports are ports of.
  package enum Transport: String, Codable, Sendable {
    /// RFC 9293.
    case tcp
    /// RFC 768.
    case udp
  }

  /// What it is called; containers find an import by that name.
  package var name: String
  /// Who reaches whom.
  package var direction: Direction
  /// What the ports are ports of.
  package var transport: Transport
  /// The port of this host.
  package var port: UInt16
  /// Where it leads.
  package var target: ServiceTarget

  /// Services of one host at most.
  package static let countMax: Int = 1024

  /// A request as the user gave it; nothing is checked yet.
  package init(
    name: String, direction: Direction, transport: Transport, port: UInt16, target: ServiceTarget
  ) {
    self.name = name
    self.direction = direction
    self.transport = transport
    self.port = port
    self.target = target
  }

  /// Every JSON key and what it accepts.
  package static let fields: [(name: String, accepted: String)] = [
    (name: "name", accepted: "1 to 63 lowercase letters, digits and hyphens"),
    (name: "direction", accepted: "export or import"),
    (name: "transport", accepted: "tcp or udp"),
    (name: "port", accepted: "a port from 1 to 65535"),
    (name: "target", accepted: ServiceTarget.accepted),
  ]

  /// Decodes a request; a key that is no field is refused with a `RequestError`.
  package init(from decoder: any Decoder) throws {
    try Self.rejectUnknownFields(decoder)
    let container = try decoder.container(keyedBy: CodingKeys.self)
    name = try container.decode(String.self, forKey: .name)
    direction = try container.decode(Direction.self, forKey: .direction)
    transport = try container.decodeIfPresent(Transport.self, forKey: .transport) ?? .tcp
    target = try container.decode(ServiceTarget.self, forKey: .target)
    port = try container.decodeNumber(UInt16.self, forKey: .port, of: Self.self) ?? target.port
  }

  /// Refuses a name that no service can have.
  static func check(name: String) throws(RequestError) {
    let isLabel = name.utf8.allSatisfy { 48...57 ~= $0 || 97...122 ~= $0 || $0 == 45 }
    guard isLabel, 1...63 ~= name.utf8.count else {
      throw RequestError(
        "invalid service name", field: "name", accepted: Self.accepted("name"))
    }
  }

  /// Refuses what can never succeed.
  package func check() throws(RequestError) {
    try Self.check(name: name)
    guard port > 0 else {
      throw RequestError("port 0 is invalid", field: "port", accepted: Self.accepted("port"))
    }
  }
}

/// The body of `PUT /services/NAME`: have a service lead to another target.
package struct BindRequest: StrictRequest {
  /// Where new connections go.
  package var target: ServiceTarget

  /// Every JSON key and what it accepts.
  package static let fields: [(name: String, accepted: String)] = [
    (name: "target", accepted: ServiceTarget.accepted)
  ]

  /// A request as the user gave it.
  package init(target: ServiceTarget) { self.target = target }

  /// Decodes a request; a key that is no field is refused with a `RequestError`.
  package init(from decoder: any Decoder) throws {
    try Self.rejectUnknownFields(decoder)
    target = try decoder.container(keyedBy: CodingKeys.self)
      .decode(ServiceTarget.self, forKey: .target)
  }
}

/// Where a service leads: `HOST:PORT`, also in JSON.
package struct ServiceTarget: RawRepresentable, Codable, Hashable, Sendable {
  /// A name or an address.
  package var host: String
  /// Where it listens.
  package let port: UInt16

  /// What can be typed.
  package static let accepted: String =
    "a name or non-loopback IPv4 address with a port, like db:5432 or 192.0.2.3:80"

  /// As it is typed.
  package var rawValue: String { "\(host):\(port)" }

  /// Reads a target; nil for what is none.
  package init?(rawValue text: String) {
    let parts = text.split(separator: ":", omittingEmptySubsequences: false)
    guard parts.count == 2, let port = UInt16(parts[1]), port > 0 else { return nil }
    host = String(parts[0])
    self.port = port
    let hasLetter = host.utf8.contains { 97...122 ~= $0 | 0x20 }
    let isName = host.utf8.allSatisfy {
      48...57 ~= $0 || 97...122 ~= $0 | 0x20 || "-_.".utf8.contains($0)
    }
    guard IPv4Address(host)?.isUnicast ?? (isName && hasLetter && host.utf8.count <= 253) else {
      return nil
    }
  }
}

/// A service, and where it leads now.
package struct ServiceReport: Codable, Equatable, Sendable {
  /// What was asked for.
  package var service: ServiceRequest
  /// The addresses of its target; without one connections are refused.
  package var addresses: [IPv4Address]

  /// Describes a service.
  package init(_ service: ServiceRequest, addresses: [IPv4Address]) {
    self.service = service
    self.addresses = addresses
  }
}
