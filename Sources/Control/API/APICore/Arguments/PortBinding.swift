// SPDX-License-Identifier: Apache-2.0

package import Inet

/// A range of host ports forwarded to a container while it is attached (published ports). Also the
/// persisted format.
package struct PortBinding: StrictRequest, Hashable {
  package enum Transport: String, Codable, Sendable {
    case tcp
    case udp
    case sctp
  }

  /// The address to publish on; nil means all host addresses, including loopback.
  package var hostAddress: IPv4Address?
  /// Publishes on this IPv6 address instead; `::` means all IPv6 addresses.
  package var hostIPv6: IPv6Address?
  /// The first host port of the range.
  package var hostPort: UInt16
  /// The first container port of the range.
  package var port: UInt16
  /// The number of consecutive ports.
  package var count: UInt16
  package var transport: Transport

  /// The maximum number of bindings per request.
  package static let countMax: Int = 256
  /// The maximum number of ports across all bindings of a request.
  package static let portCountMax: Int = 32_768

  /// Describes a valid list of bindings in error messages.
  package static let accepted: String =
    "up to \(countMax) like {\"host_port\": 8080, \"port\": 80}, with \(portCountMax) ports in all"

  package init(
    hostAddress: IPv4Address? = nil, hostIPv6: IPv6Address? = nil, hostPort: UInt16, port: UInt16,
    count: UInt16 = 1, transport: Transport = .tcp
  ) {
    self.hostAddress = hostAddress
    self.hostIPv6 = hostIPv6
    self.hostPort = hostPort
    self.port = port
    self.count = count
    self.transport = transport
  }

  package static let fields: [(name: String, accepted: String)] = [
    (name: "host_address", accepted: "an address of this host like 127.0.0.1, none for all"),
    (name: "host_ipv6", accepted: "an IPv6 address of this host, or :: for all"),
    (name: "host_port", accepted: "a port from 1 to 65535"),
    (name: "port", accepted: "a port from 1 to 65535"),
    (name: "count", accepted: "a number of ports, of which the last is 65535 at most"),
    (name: "transport", accepted: "tcp, udp or sctp"),
  ]

  private enum CodingKeys: String, CodingKey {
    case port, count, transport
    case hostAddress = "host_address"
    case hostIPv6 = "host_ipv6"
    case hostPort = "host_port"
  }

  package init(from decoder: any Decoder) throws {
    try Self.rejectUnknownFields(decoder)
    let values = try decoder.container(keyedBy: CodingKeys.self)
    hostAddress = try values.decodeIfPresent(IPv4Address.self, forKey: .hostAddress)
    hostIPv6 = try values.decodeIfPresent(IPv6Address.self, forKey: .hostIPv6)
    port = try values.decodeNumber(UInt16.self, forKey: .port, of: Self.self) ?? 0
    hostPort = try values.decodeNumber(UInt16.self, forKey: .hostPort, of: Self.self) ?? port
    count = try values.decodeNumber(UInt16.self, forKey: .count, of: Self.self) ?? 1
    transport = try values.decodeIfPresent(Transport.self, forKey: .transport) ?? .tcp
  }

  package var hostPorts: Range<Int> { Int(hostPort)..<Int(hostPort) + Int(count) }

  /// Whether both bindings claim the same host address, port and protocol.
  ///
  /// An IPv6 binding may share its port with one for all addresses, as in `-p 80:80 -p [::]:80:80`.
  package func overlaps(_ other: PortBinding) -> Bool {
    guard transport == other.transport, hostPorts.overlaps(other.hostPorts) else { return false }
    if let own = hostIPv6, let theirs = other.hostIPv6 {
      return own == theirs || own == .unspecified || theirs == .unspecified
    }
    return hostIPv6 == other.hostIPv6
      && (hostAddress == nil || other.hostAddress == nil || hostAddress == other.hostAddress)
  }

  /// Throws if the bindings exceed the limits, are invalid or overlap.
  package static func check(_ bindings: [PortBinding]) throws(RequestValidationError) {
    let total: Int = bindings.reduce(0) { $0 + Int($1.count) }
    guard bindings.count <= countMax, total <= portCountMax else {
      throw RequestValidationError(
        "\(total) ports in \(bindings.count) ranges are to be published", field: "ports",
        accepted: accepted)
    }
    for (index, one) in bindings.enumerated() {
      guard let mistake = one.validationError(after: bindings[..<index]) else { continue }
      throw RequestValidationError(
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
    if let hostIPv6, hostAddress != nil || hostIPv6.isMulticast {
      return "has an invalid host address"
    }
    return earlier.first(where: overlaps).map { "overlaps \($0)" }
  }

  /// Whether the host address is in 127.0.0.0/8, or is `::1`.
  package var isOnLoopback: Bool {
    hostAddress.map { $0.bits >> 24 == 127 } ?? (hostIPv6 == .loopback)
  }
}

extension PortBinding: CustomStringConvertible {
  /// The syntax of `podman run -p`, like `127.0.0.1:8080-8081:80-81/tcp`.
  package var description: String {
    let ranges = [hostPort, port].map { count > 1 ? "\($0)-\(Int($0) + Int(count) - 1)" : "\($0)" }
    let address: String = hostAddress.map { "\($0):" } ?? hostIPv6.map { "[\($0)]:" } ?? ""
    return "\(address)\(ranges[0]):\(ranges[1])/\(transport.rawValue)"
  }
}
