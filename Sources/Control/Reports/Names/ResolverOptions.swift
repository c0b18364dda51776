// SPDX-License-Identifier: Apache-2.0

package import Inet

/// What the resolver does for one container with names that are not the overlay's; the names of
/// its fields are stored.
package struct ResolverOptions: StrictRequest, Hashable {
  /// Whether its network is internal; no other server is asked for a container that has only such.
  package var isInternal: Bool
  /// The servers that are asked for it, in their order; none: those of the host.
  package var servers: [IPv4Address]

  /// Servers at most, as in resolv.conf(5).
  package static let serverCountMax: Int = 3

  /// Options as they were given; nothing is checked yet.
  package init(isInternal: Bool = false, servers: [IPv4Address] = []) {
    self.isInternal = isInternal
    self.servers = servers
  }

  /// Every JSON key and what it accepts.
  package static let fields = [
    (name: "internal", accepted: "true or false"),
    (name: "servers", accepted: "up to \(serverCountMax) addresses like 192.0.2.53"),
  ]

  private enum CodingKeys: String, CodingKey {
    case servers
    case isInternal = "internal"
  }

  /// Decodes options; a key that is no field is refused with a `RequestError`.
  package init(from decoder: any Decoder) throws {
    try Self.rejectUnknownFields(decoder)
    let container = try decoder.container(keyedBy: CodingKeys.self)
    isInternal = try container.decodeIfPresent(Bool.self, forKey: .isInternal) ?? false
    servers = try container.decodeIfPresent([IPv4Address].self, forKey: .servers) ?? []
  }

  /// Refuses what can never succeed.
  package func check() throws(RequestError) {
    guard servers.count <= Self.serverCountMax, servers.allSatisfy(\.isUnicast) else {
      throw RequestError(
        "invalid DNS servers", field: "resolver.servers",
        accepted: Self.accepted("servers"))
    }
  }
}
