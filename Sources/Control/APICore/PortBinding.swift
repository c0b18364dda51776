// SPDX-License-Identifier: Apache-2.0

package import Inet

/// Ports of the host that lead to a container for as long as it is attached (published ports).
///
/// It is also what the store keeps of them.
package struct PortBinding: StrictRequest, Hashable {
  /// What the ports are ports of.
  package enum Transport: String, Codable, Sendable {
    /// RFC 9293.
    case tcp
    /// RFC 768.
    case udp
    /// RFC 9260.
    case sctp
  }

  /// The address of the host at which they are; nil: all, those of the loopback too.
  package var hostAddress: IPv4Address?
  /// The first of the host's ports.
  package var hostPort: UInt16
  /// The first of the container's.
  package var port: UInt16
  /// How many there are in a row.
  package var count: UInt16
  /// What the ports are ports of.
  package var transport: Transport

  /// Bindings of one request at most.
  package static let countMax: Int = 256
  /// Ports in all of them together.
  package static let portCountMax: Int = 32_768

  /// What a list of them can be.
  package static let accepted: String =
    "up to \(countMax) like {\"host_port\": 8080, \"port\": 80}, with \(portCountMax) ports in all"

  /// A binding as the user gave it; nothing is checked yet.
  package init(
    hostAddress: IPv4Address? = nil, hostPort: UInt16, port: UInt16, count: UInt16 = 1,
    transport: Transport = .tcp
  ) {
    self.hostAddress = hostAddress
    self.hostPort = hostPort
    self.port = port
    self.count = count
    self.transport = transport
  }

  /// Every JSON key and what it accepts.
  package static let fields: [(name: String, accepted: String)] = [
    (name: "host_address", accepted: "an address of this host like 127.0.0.1, none for all"),
    (name: "host_port", accepted: "a port from 1 to 65535"),
    (name: "port", accepted: "a port from 1 to 65535"),
    (name: "count", accepted: "a number of ports, of which the last is 65535 at most"),
    (name: "transport", accepted: "tcp, udp or sctp"),
  ]

  private enum CodingKeys: String, CodingKey {
    case port, count, transport
    case hostAddress = "host_address"
    case hostPort = "host_port"
  }

  /// Decodes a binding; a key that is no field is refused with a `RequestError`.
  package init(from decoder: any Decoder) throws {
    try Self.rejectUnknownFields(decoder)
    let values = try decoder.container(keyedBy: CodingKeys.self)
    hostAddress = try values.decodeIfPresent(IPv4Address.self, forKey: .hostAddress)
    port = try values.decodeNumber(UInt16.self, forKey: .port, of: Self.self) ?? 0
    hostPort = try values.decodeNumber(UInt16.self, forKey: .hostPort, of: Self.self) ?? port
    count = try values.decodeNumber(UInt16.self, forKey: .count, of: Self.self) ?? 1
    transport = try values.decodeIfPresent(Transport.self, forKey: .transport) ?? .tcp
  }

  /// The ports of the host.
  package var hostPorts: Range<Int> { Int(hostPort)..<Int(hostPort) + Int(count) }

  /// Whether a client could mean both.
  package func overlaps(_ other: PortBinding) -> Bool {
    transport == other.transport && hostPorts.overlaps(other.hostPorts)
      && (hostAddress == nil || other.hostAddress == nil || hostAddress == other.hostAddress)
  }

  /// Throws for too many, for one that is none, and for two that overlap.
  package static func check(_ bindings: [PortBinding]) throws(RequestError) {
    let total: Int = bindings.reduce(0) { $0 + Int($1.count) }
    guard bindings.count <= countMax, total <= portCountMax else {
      throw RequestError(
        "\(total) ports in \(bindings.count) ranges are to be published", field: "ports",
        accepted: accepted)
    }
    for (index, one) in bindings.enumerated() {
      guard let mistake = one.validationError(after: bindings[..<index]) else { continue }
      throw RequestError(
        "\(one) \(mistake)", field: "ports[\(index)]",
        accepted: "ports from 1 to 65535, each of the host's once, at one of its addresses or all")
    }
  }

  private func validationError(after earlier: ArraySlice<PortBinding>) -> String? {
    guard count > 0, min(port, hostPort) > 0, Int(max(port, hostPort)) + Int(count) <= 65_536 else {
      return "has ports that do not exist"
    }
    if let hostAddress, !hostAddress.isUnicast, !isOnLoopback {
      return "has an invalid host address"
    }
    return earlier.first(where: overlaps).map { "overlaps \($0)" }
  }

  /// Whether only the host itself can reach it.
  package var isOnLoopback: Bool { hostAddress.map { $0.bits >> 24 == 127 } ?? false }
}

extension PortBinding: CustomStringConvertible {
  /// As `podman run -p` takes it, like `127.0.0.1:8080-8081:80-81/tcp`.
  package var description: String {
    let ranges = [hostPort, port].map { count > 1 ? "\($0)-\(Int($0) + Int(count) - 1)" : "\($0)" }
    return "\(hostAddress.map { "\($0):" } ?? "")\(ranges[0]):\(ranges[1])/\(transport.rawValue)"
  }
}
