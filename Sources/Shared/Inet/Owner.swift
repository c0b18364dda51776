// SPDX-License-Identifier: Apache-2.0

/// Who holds an address or a DNS name.
///
/// The store, gossip and the API carry an owner as text, which only this type interprets. Any text
/// is an owner, and is printed as it was parsed. Other releases and Weave Net read the spellings.
public enum Owner: Hashable, Sendable {
  /// The host's own overlay addresses.
  case host
  /// Weave Net's name for `host`.
  case weaveHost
  /// A machine outside the cluster that has a DNS name.
  case external
  /// Gets a new address with each request, which is then stored with itself as the owner.
  case anonymous
  /// A service or an import. The host that owns that part of the range holds the address.
  case service(String)
  /// An interface that was found to use an address without an allocation.
  case station(MACAddress)
  /// The absolute path of a namespace, followed by a space and the interface unless that is the
  /// default. The two cannot be separated, because a path may contain spaces.
  case namespace(String)
  /// A container's full ID, in DNS records and in Weave Net's API.
  case dockerContainer(id: String)
  /// Docker allocates before it says for which container, so the MAC address stands for that.
  case dockerEndpoint(MACAddress)
  /// The addresses that a Docker network keeps for itself.
  case dockerNetwork(IPv4Prefix)
  /// The `--ip` addresses of stopped Docker containers.
  case stoppedContainers
  /// A Docker container that is being created. It is spelled like a path, so that any release
  /// frees the address after a restart.
  case reservation(String)
  /// An address that a Swarm manager has allocated; `tag` makes the owner unique.
  case swarm(IPv4Prefix, tag: String)
  /// An interface that another CNI plugin creates.
  case cni(container: String, interface: String, network: String)
  /// A name that a client of the API has chosen.
  case other(String)

  /// The length of a short container ID, as shown by `docker ps`.
  public static let shortIDLength: Int = 12
  /// The directory, next to the API socket, of symlinks that give Docker's containers a stable
  /// namespace path across restarts.
  public static let linkDirectory: String = "containers"
}

extension Owner: LosslessStringConvertible {
  private static let servicePrefix: String = "weft:service:"
  private static let reservationPrefix: String = "/reserved/"
  private static let constants: [Owner] = [
    .host, .weaveHost, .external, .anonymous, .stoppedContainers,
  ]

  public init(_ text: String) {
    if text.hasPrefix(Self.reservationPrefix) {
      self = .reservation(String(text.dropFirst(Self.reservationPrefix.count)))
    } else if text.hasPrefix("/") {
      self = .namespace(text)
    } else if text.hasPrefix(Self.servicePrefix) {
      self = .service(String(text.dropFirst(Self.servicePrefix.count)))
    } else if text.utf8.count == 64, Self.isHexadecimal(text[...]) {
      self = .dockerContainer(id: text)
    } else if let constant = Self.constants.first(where: { $0.description == text }) {
      self = constant
    } else if let parsed = Self.parseWords(of: text), parsed.description == text {
      self = parsed
    } else {
      self = .other(text)
    }
  }

  public var description: String {
    switch self {
    case .host: "weft:expose"
    case .weaveHost: "weave:expose"
    case .external: "weave:extern"
    case .anonymous: "_"
    case .service(let name): Self.servicePrefix + name
    case .station(let mac): "station \(mac)"
    case .dockerEndpoint(let mac): "docker \(mac)"
    case .dockerNetwork(let subnet): "docker \(subnet)"
    case .stoppedContainers: "docker, for stopped containers"
    case .reservation(let name): Self.reservationPrefix + name
    case .swarm(let subnet, let tag): "swarm \(subnet) \(tag)"
    case .cni(let container, let interface, let network): "cni \(container) \(interface) \(network)"
    case .namespace(let text), .dockerContainer(let text), .other(let text): text
    }
  }

  private static func parseWords(of text: String) -> Owner? {
    guard text.utf8.contains(UInt8(ascii: " ")) else { return nil }
    let words: [String] = text.split(separator: " ", maxSplits: 3, omittingEmptySubsequences: false)
      .map(String.init)
    switch (words.first, words.count) {
    case ("station", 2): return MACAddress(words[1]).map(station)
    case ("docker", 2):
      return MACAddress(words[1]).map(dockerEndpoint) ?? IPv4Prefix(words[1]).map(dockerNetwork)
    case ("swarm", 3): return IPv4Prefix(words[1]).map { .swarm($0, tag: words[2]) }
    case ("cni", 4): return .cni(container: words[1], interface: words[2], network: words[3])
    default: return nil
    }
  }

  private static func isHexadecimal(_ text: Substring) -> Bool {
    text.utf8.allSatisfy { 48...57 ~= $0 || 97...102 ~= $0 }
  }
}

extension Owner {
  public var isService: Bool { if case .service = self { true } else { false } }
  public var isReservation: Bool { if case .reservation = self { true } else { false } }
  public var isNamespace: Bool { if case .namespace = self { true } else { false } }
  public var isDockerEndpoint: Bool { if case .dockerEndpoint = self { true } else { false } }
  public var dockerID: String? { if case .dockerContainer(let id) = self { id } else { nil } }

  /// The short ID of the container, if the owner is a symlink in `linkDirectory`.
  public var linkedContainer: String? {
    guard case .namespace(let path) = self else { return nil }
    let parts: ArraySlice<Substring> = path.split(separator: "/").suffix(2)
    guard let last = parts.last, parts.first == Self.linkDirectory[...],
      last.utf8.count == Self.shortIDLength, Self.isHexadecimal(last)
    else { return nil }
    return String(last)
  }

  /// The short ID of the container. Clients of the API may have abbreviated the full one.
  public var shortID: String? {
    switch self {
    case .dockerContainer(let id), .other(let id):
      Self.shortIDLength...64 ~= id.utf8.count && Self.isHexadecimal(id[...])
        ? String(id.prefix(Self.shortIDLength)) : nil
    default: linkedContainer
    }
  }

  /// Whether the owner gets its last address back: a service, or a container of Docker, podman or
  /// containerd. Addresses from `weft attach --netns` and Weave Net's API are reused at once.
  public var hasStableAddress: Bool {
    switch self {
    case .service, .dockerEndpoint, .cni: true
    default: isPodmanNamespace || isNamespace(startingWith: "cni-") || linkedContainer != nil
    }
  }

  /// Whether Docker or podman has given the owner its DNS names.
  public var hasRuntimeNames: Bool { dockerID != nil || isPodmanNamespace }

  /// Whether weftd releases the owner's addresses. Other owners release their own.
  public var isLeased: Bool {
    switch self {
    case .namespace, .reservation, .station, .dockerEndpoint: true
    default: false
    }
  }

  /// One value for all interfaces of a runtime's container, whose path has no spaces.
  public var withoutInterface: Owner {
    guard case .namespace(let text) = self else { return self }
    return .namespace(String(text.prefix { $0 != " " }))
  }

  public func isInterface(ofNamespace path: String) -> Bool {
    description == path || description.hasPrefix(path + " ")
  }

  public var isPodmanNamespace: Bool { isNamespace(startingWith: "netns-") }

  private func isNamespace(startingWith start: String) -> Bool {
    guard case .namespace(let path) = self else { return false }
    return path.split(separator: "/").last?.hasPrefix(start) == true
  }
}
