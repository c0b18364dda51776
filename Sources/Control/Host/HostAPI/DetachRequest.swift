// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The body of `DELETE /attachments`, which removes addresses or a whole interface from a
/// container.
package struct DetachRequest: StrictRequest {
  /// The path of the container's network namespace. Mutually exclusive with `pid`.
  package var netns: String?
  /// A process in the container's network namespace. Mutually exclusive with `netns`.
  package var pid: Int32?
  /// The addresses to remove; empty means all. The interface is deleted with its last address.
  package var addresses: [IPv4Prefix]
  /// Subnets whose addresses are also removed. Encoded in the JSON `addresses` list.
  package var subnets: [AddressArgument] = []
  /// The interface name in the container; nil selects all its overlay interfaces.
  package var interface: String?
  /// Selects a memif port by socket. A standalone port needs neither `netns` nor `pid`.
  package var memif: String?
  /// Selects a vhost-user port by socket, in place of `netns` and `pid`.
  package var vhost: String?

  package init(
    netns: String? = nil, pid: Int32? = nil, addresses: [IPv4Prefix] = [],
    interface: String? = nil
  ) {
    self.netns = netns
    self.pid = pid
    self.addresses = addresses
    self.interface = interface
  }

  package static let fields = [
    (name: "netns", accepted: AttachRequest.accepted("netns")),
    (name: "pid", accepted: AttachRequest.accepted("pid")),
    (
      name: "addresses",
      accepted: "up to 8 addresses with their prefix length like 10.32.0.1/12, none for all"
    ),
    (name: "interface", accepted: AttachRequest.accepted("interface")),
    (name: "memif", accepted: MemifName.accepted),
    (name: "vhost", accepted: MemifName.acceptedPath),
  ]

  private enum CodingKeys: String, CodingKey {
    case netns, pid, addresses, interface, memif, vhost
  }

  package init(from decoder: any Decoder) throws {
    let container = try decoder.container(keyedBy: CodingKeys.self)
    netns = try container.decodeIfPresent(String.self, forKey: .netns)
    pid = try container.decodeNumber(Int32.self, forKey: .pid, of: Self.self)
    addresses = []
    interface = try container.decodeIfPresent(String.self, forKey: .interface)
    memif = try container.decodeIfPresent(String.self, forKey: .memif)
    vhost = try container.decodeIfPresent(String.self, forKey: .vhost)
    arguments = try container.decodeIfPresent([AddressArgument].self, forKey: .addresses) ?? []
  }

  package func encode(to encoder: any Encoder) throws {
    var container = encoder.container(keyedBy: CodingKeys.self)
    try container.encodeIfPresent(netns, forKey: .netns)
    try container.encodeIfPresent(pid, forKey: .pid)
    try container.encode(arguments, forKey: .addresses)
    try container.encodeIfPresent(interface, forKey: .interface)
    try container.encodeIfPresent(memif, forKey: .memif)
    try container.encodeIfPresent(vhost, forKey: .vhost)
  }

  /// Addresses and subnets together; empty for all.
  package var arguments: [AddressArgument] {
    get { addresses.map { .address($0) } + subnets }
    set {
      addresses = newValue.compactMap(\.certain)
      subnets = newValue.filter { $0.certain == nil }
    }
  }
}

extension DetachRequest {
  /// A detach request in which every value has been checked.
  package struct Validated: Equatable, Sendable {
    package let namespace: ContainerNamespace
    /// Up to eight different addresses; none means all.
    package let addresses: [IPv4Prefix]
    /// The interface name in the container; nil selects all interfaces.
    package let interface: String?
  }

  /// Validates the request without consulting host state.
  package func validated() throws(RequestValidationError) -> Validated {
    let hasNamespace = netns != nil || pid != nil
    if let memif, let problem = MemifName.problem(of: memif, hasNamespace: hasNamespace) {
      throw Self.invalid("memif", "the socket's name \(problem)")
    }
    if let vhost, let problem = MemifName.problem(of: vhost, hasNamespace: false) {
      throw Self.invalid("vhost", "the socket's name \(problem)")
    }
    guard vhost == nil || !hasNamespace && memif == nil else {
      throw RequestValidationError(
        "a guest has no network namespace", field: "vhost",
        accepted: "none of netns, pid and memif beside it")
    }
    let namespace = try ContainerNamespace(
      netns: hasNamespace ? netns : memif ?? vhost, pid: pid, of: Self.self)
    try AddressListValidator.checkCount(arguments.count, of: Self.self)
    try AddressListValidator.check(addresses)
    return Validated(namespace: namespace, addresses: addresses, interface: interface)
  }
}
