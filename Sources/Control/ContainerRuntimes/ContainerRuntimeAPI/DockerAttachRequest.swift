// SPDX-License-Identifier: Apache-2.0

import HostAPI

/// The body of `POST` and `DELETE /docker/attachments`, which attach or detach a Docker container
/// persistently across restarts.
package struct DockerAttachRequest: StrictRequest {
  /// The container's name, ID or ID prefix.
  package var container: String
  /// Static addresses or subnets. Empty means the default subnet or, for a detach, all addresses.
  package var addresses: [AddressArgument]
  /// DNS names; nil to derive them from Docker's metadata.
  package var names: [String]?
  /// Labels added to the container's Docker labels.
  package var labels: [String: String]?
  /// The init PID of a starting container, not yet inspectable. Needs the full ID in `container`.
  package var pid: Int32?
  /// Whether to restrict the container to its own addresses and subnets; nil for the default.
  package var isolated: Bool?
  /// Whether to route multicast through the overlay interface; nil for the default.
  package var multicastRoute: Bool?
  /// Extra `/etc/hosts` lines. If non-nil, each start also maps the hostname to its overlay IPs.
  package var hosts: [String]?

  package init(
    container: String, addresses: [AddressArgument] = [], names: [String]? = nil, pid: Int32? = nil
  ) {
    self.container = container
    self.addresses = addresses
    self.names = names
    self.pid = pid
  }

  package static let fields: [(name: String, accepted: String)] =
    [(name: "container", accepted: "a name or an identifier that `docker ps` shows")]
    + [(name: "hosts", accepted: "up to 256 lines for /etc/hosts, of up to 512 bytes each")]
    + ["addresses", "names", "labels", "pid", "isolated", "multicast_route"].map {
      (name: $0, accepted: AttachRequest.accepted($0))
    }

  private enum CodingKeys: String, CodingKey {
    case container, addresses, names, labels, pid, isolated, hosts
    case multicastRoute = "multicast_route"
  }

  package init(from decoder: any Decoder) throws {
    try Self.rejectUnknownFields(decoder)
    let values = try decoder.container(keyedBy: CodingKeys.self)
    container = try values.decode(String.self, forKey: .container)
    addresses = try values.decodeIfPresent([AddressArgument].self, forKey: .addresses) ?? []
    names = try values.decodeIfPresent([String].self, forKey: .names)
    labels = try values.decodeIfPresent([String: String].self, forKey: .labels)
    pid = try values.decodeNumber(Int32.self, forKey: .pid, of: Self.self)
    isolated = try values.decodeIfPresent(Bool.self, forKey: .isolated)
    multicastRoute = try values.decodeIfPresent(Bool.self, forKey: .multicastRoute)
    hosts = try values.decodeIfPresent([String].self, forKey: .hosts)
  }

  package func check() throws(RequestValidationError) {
    guard pid == nil ? DockerName.isName(container) : DockerName.isIdentifier(container) else {
      throw Self.invalid("container", "invalid Docker container name")
    }
    let lines: [String] = hosts ?? []
    guard lines.count <= 256, lines.allSatisfy({ $0.utf8.count <= 512 && !$0.utf8.contains(10) })
    else {
      throw Self.invalid("hosts", "invalid hosts entries")
    }
    try Labels.check(labels ?? [:])
    _ = try AttachRequest(pid: pid ?? 1, addresses: addresses, names: names).validated()
  }

  /// Parses `WEAVE_CIDR` from a container's environment. Returns nil if it is absent or `none`.
  package static func addresses(
    in environment: [String]
  ) throws(RequestValidationError) -> [AddressArgument]? {
    let start = "WEAVE_CIDR="
    guard let entry = environment.last(where: { $0.hasPrefix(start) }) else { return nil }
    let words = entry.dropFirst(start.count).split(whereSeparator: \.isWhitespace)
    guard words != ["none"] else { return nil }
    guard !words.isEmpty else { return [.defaultSubnet] }
    return try words.map { (word) throws(RequestValidationError) in
      guard let argument = AddressArgument(String(word)) else {
        throw RequestValidationError(
          "WEAVE_CIDR has '\(TextTable.printable(String(word.prefix(64))))'",
          accepted: "\(AddressArgument.accepted), or none")
      }
      return argument
    }
  }
}
