// SPDX-License-Identifier: Apache-2.0

/// A set of names, and of domains whose subdomains all belong to the set.
public struct DomainAllowlist: Hashable, Sendable {
  private var names: Set<DomainName> = []
  /// The domains of wildcard patterns, whose subdomains all match.
  private var domains: Set<DomainName> = []

  /// Takes patterns like `api.example.com` and `*.example.com`, and ignores invalid ones.
  public init(_ patterns: [String] = []) {
    for pattern in patterns {
      let isWildcard: Bool = pattern.hasPrefix("*.")
      guard let name = DomainName(String(pattern.dropFirst(isWildcard ? 2 : 0))) else { continue }
      if isWildcard { domains.insert(name) } else { names.insert(name) }
    }
  }

  /// All names below the root.
  public static var all: DomainAllowlist {
    var list = DomainAllowlist()
    list.domains = [.root]
    return list
  }

  public var isEmpty: Bool { names.isEmpty && domains.isEmpty }

  public mutating func formUnion(_ other: DomainAllowlist) {
    guard !isEmpty else { return self = other }
    names.formUnion(other.names)
    domains.formUnion(other.domains)
  }

  public func contains(_ name: DomainName) -> Bool {
    names.contains(name)
      || !domains.isEmpty
        && sequence(first: name, next: \.parent).dropFirst().contains(where: domains.contains)
  }
}

/// How egress policies apply to a client's queries for external names.
public struct DNSEgressPolicy: Equatable, Sendable {
  /// The names that may be forwarded upstream; nil for all.
  public var allowed: DomainAllowlist?
  /// The names whose addresses are reported before the client gets the response.
  public var reported = DomainAllowlist()
  /// Whether the forwarded queries are reported too, and not only the denied ones.
  public var reportsQueries: Bool = false
  /// Whether the client's policies are not known yet.
  public var isPending: Bool = false

  public init() {}
}
