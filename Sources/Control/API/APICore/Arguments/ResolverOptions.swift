// SPDX-License-Identifier: Apache-2.0

package import Inet

/// How one container's queries for external names are forwarded. Field names are part of the
/// storage format.
package struct ResolverOptions: StrictRequest, Hashable {
  /// Whether the network is internal. A container with only such networks gets no forwarding.
  package var isInternal: Bool
  /// The upstream servers in order; empty to use the host's.
  package var servers: [IPv4Address]

  /// The same limit as resolv.conf(5).
  package static let serverCountMax: Int = 3

  package init(isInternal: Bool = false, servers: [IPv4Address] = []) {
    self.isInternal = isInternal
    self.servers = servers
  }

  package static let fields = [
    (name: "internal", accepted: "true or false"),
    (name: "servers", accepted: "up to \(serverCountMax) addresses like 192.0.2.53"),
  ]

  private enum CodingKeys: String, CodingKey {
    case servers
    case isInternal = "internal"
  }

  package init(from decoder: any Decoder) throws {
    try Self.rejectUnknownFields(decoder)
    let container = try decoder.container(keyedBy: CodingKeys.self)
    isInternal = try container.decodeIfPresent(Bool.self, forKey: .isInternal) ?? false
    servers = try container.decodeIfPresent([IPv4Address].self, forKey: .servers) ?? []
  }

  package func check() throws(RequestValidationError) {
    guard servers.count <= Self.serverCountMax, servers.allSatisfy(\.isUnicast) else {
      throw RequestValidationError(
        "invalid DNS servers", field: "resolver.servers",
        accepted: Self.accepted("servers"))
    }
  }
}
