// SPDX-License-Identifier: Apache-2.0

/// The body of `POST` and `DELETE /docker/attachments`: attach a container of Docker, now and after
/// each of its starts, or detach it.
package struct DockerAttachRequest: StrictRequest {
  /// Its name, its identifier or the beginning of that.
  package var container: String
  /// As in `AttachRequest`; to detach, none stands for all.
  package var addresses: [AddressArgument]
  /// Its names; nil: those that Docker has for it.
  package var names: [String]?
  /// Labels beside those that Docker has for it.
  package var labels: [String: String]?
  /// Its first process, while it is being started and Docker tells nothing of it; `container` is
  /// then the whole identifier.
  package var pid: Int32?
  /// As in `AttachRequest`.
  package var isolated: Bool?
  /// As in `AttachRequest`.
  package var multicastRoute: Bool?
  /// More lines for its `/etc/hosts`; unless nil, its host name has its addresses there after each
  /// start.
  package var hosts: [String]?

  /// A request as the user gave it; nothing is checked yet.
  package init(
    container: String, addresses: [AddressArgument] = [], names: [String]? = nil, pid: Int32? = nil
  ) {
    self.container = container
    self.addresses = addresses
    self.names = names
    self.pid = pid
  }

  /// Every JSON key and what it accepts.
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

  /// Decodes a request; a key that is no field is refused with a `RequestError`.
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

  /// Refuses what can never succeed.
  package func check() throws(RequestError) {
    guard pid == nil ? DockerName.isName(container) : DockerName.isIdentifier(container) else {
      throw RequestError(
        "invalid Docker container name", field: "container",
        accepted: Self.accepted("container"))
    }
    let lines: [String] = hosts ?? []
    guard lines.count <= 256, lines.allSatisfy({ $0.utf8.count <= 512 && !$0.utf8.contains(10) })
    else {
      throw RequestError("invalid hosts entries", field: "hosts", accepted: Self.accepted("hosts"))
    }
    try Labels.check(labels ?? [:])
    _ = try AttachRequest(pid: pid ?? 1, addresses: addresses, names: names).validated()
  }

  /// What `WEAVE_CIDR` in a container's environment asks for; nil if it is not to be attached.
  package static func addresses(in environment: [String]) throws(RequestError) -> [AddressArgument]?
  {
    let start = "WEAVE_CIDR="
    guard let entry = environment.last(where: { $0.hasPrefix(start) }) else { return nil }
    let words = entry.dropFirst(start.count).split(whereSeparator: \.isWhitespace)
    guard words != ["none"] else { return nil }
    guard !words.isEmpty else { return [.defaultSubnet] }
    return try words.map { (word) throws(RequestError) in
      guard let argument = AddressArgument(String(word)) else {
        throw RequestError(
          "WEAVE_CIDR has '\(TextTable.printable(String(word.prefix(64))))'",
          accepted: "\(AddressArgument.accepted), or none")
      }
      return argument
    }
  }
}

/// What Docker calls containers.
package enum DockerName {
  /// The digits of an identifier that `docker ps` shows.
  package static let shortLength: Int = 12
  /// The folder beside the API's socket with a link to the namespace of each container that weftd
  /// attaches itself.
  ///
  /// So a container has the same path after each start.
  package static let linkDirectory: String = "containers"

  /// Whether a text is so many hexadecimal digits.
  package static func isIdentifier(_ text: some StringProtocol, length: Int = 64) -> Bool {
    text.utf8.count == length && text.utf8.allSatisfy { 48...57 ~= $0 || 97...102 ~= $0 }
  }

  /// Whether a text can be a name, or the beginning of an identifier.
  package static func isName(_ text: String) -> Bool {
    1...255 ~= text.utf8.count && !text.hasPrefix(".")
      && text.utf8.allSatisfy { 48...57 ~= $0 || 97...122 ~= $0 | 0x20 || "-_.".utf8.contains($0) }
  }

  /// The short identifier of the container that a link in `linkDirectory` is for; nil for other
  /// paths.
  package static func container(linkedBy path: String) -> String? {
    let parts = path.split(separator: "/").suffix(2)
    guard let last = parts.last, parts.first == linkDirectory[...],
      isIdentifier(last, length: shortLength)
    else { return nil }
    return String(last)
  }
}
