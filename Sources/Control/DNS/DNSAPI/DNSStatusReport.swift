// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The status of the container DNS service.
package struct DNSStatusReport: Codable, Sendable, Equatable, ProblemReporting {
  /// The container domain, with a trailing dot.
  package var domain: String
  /// Whether the initial sync with peers has ended, so that unknown names are known not to exist.
  package var isComplete: Bool
  /// The TTL of answers, in seconds.
  package var timeToLive: UInt32
  /// The link-local address of the containers' resolver; nil if weftd cannot serve it.
  package var resolver: IPv4Address?
  /// Additional listen addresses.
  package var addresses: [IPv4Address] = []
  /// The UDP and TCP listen port.
  package var port: UInt16
  /// The upstream IPv4 servers; empty until the first forwarded query.
  package var servers: [IPv4Address] = []
  /// The upstream IPv6 servers, like `fe80::1%eth0`; nil if there are none.
  package var ipv6Servers: [String]?
  /// The number of DNS records in the cluster.
  package var count: Int = 0
  /// The number of DNS records registered on this host.
  package var ownCount: Int = 0
  package var queries = DNSQueryReport()
  /// Current errors with suggested fixes.
  package var problems: [String] = []
  package var problemDetails: [Problem]?
  /// The sorted records; nil in the overall status report.
  package var entries: [DNSEntryReport]?

  package init(domain: String, isComplete: Bool, timeToLive: UInt32, port: UInt16) {
    self.domain = domain
    self.isComplete = isComplete
    self.timeToLive = timeToLive
    self.port = port
  }

  /// The upstream IPv4 and IPv6 servers.
  package var allServers: [String] { servers.map(\.description) + (ipv6Servers ?? []) }

  private enum CodingKeys: String, CodingKey {
    case domain, resolver, addresses, port, servers, count, queries, problems, entries
    case isComplete = "complete"
    case problemDetails = "problem_details"
    case timeToLive = "ttl_seconds"
    case ownCount = "own"
    case ipv6Servers = "ipv6_servers"
  }
}

/// A DNS record that maps a container name to one address.
package struct DNSEntryReport: Codable, Sendable, Equatable {
  /// The FQDN, with a trailing dot.
  package var hostname: String
  package var address: IPv4Address
  /// The container ID; `weave:extern` for an external host.
  package var container: String
  /// The peer that registered the record.
  package var origin: PeerReference
  /// Incremented on each change.
  package var version: Int64
  /// The deletion time in Unix seconds; 0 for a live record.
  package var removedAt: Int64

  package init(
    hostname: String, address: IPv4Address, container: String, origin: PeerReference,
    version: Int64 = 0, removedAt: Int64 = 0
  ) {
    self.hostname = hostname
    self.address = address
    self.container = container
    self.origin = origin
    self.version = version
    self.removedAt = removedAt
  }

  private enum CodingKeys: String, CodingKey {
    case hostname, address, container, origin, version
    case removedAt = "removed_at"
  }
}

/// DNS query statistics since weftd started.
package struct DNSQueryReport: Codable, Sendable, Equatable {
  /// The number of answered queries with one type, response code and transport.
  package struct AnswerCount: Codable, Sendable, Equatable {
    /// The query type, like `A`; `other` for rare ones.
    package var type: String
    /// The response code, like `NXDOMAIN`; `other` for rare ones.
    package var result: String
    /// `udp` or `tcp`.
    package var transport: String
    package var count: UInt64

    package init(type: String, result: String, transport: String, count: UInt64) {
      self.type = type
      self.result = result
      self.transport = transport
      self.count = count
    }
  }

  /// The number of queries dropped for one reason.
  package struct Drop: Codable, Sendable, Equatable {
    package var reason: String
    package var count: UInt64

    package init(reason: String, count: UInt64) {
      self.reason = reason
      self.count = count
    }
  }

  /// Statistics of queries forwarded to upstream servers.
  package struct Upstream: Codable, Sendable, Equatable {
    /// Queries accepted for forwarding.
    package var asked: UInt64 = 0
    /// Queries that no server answered.
    package var unanswered: UInt64 = 0
    /// Queries rejected because too many were in flight or no server is configured.
    package var refused: UInt64 = 0
    /// Responses that matched no pending query.
    package var unrelated: UInt64 = 0
    /// Error responses and malformed responses.
    package var failures: UInt64 = 0
    /// Queries retried over TCP.
    package var repeated: UInt64 = 0
    /// A cumulative histogram of response times.
    package var latency: [LatencyBucket] = []
    /// The sum of all response times, in seconds.
    package var latencySum: Double = 0

    package init() {}

    private enum CodingKeys: String, CodingKey {
      case asked, unanswered, refused, unrelated, failures, repeated, latency
      case latencySum = "latency_sum"
    }
  }

  /// One bucket of a cumulative latency histogram.
  package struct LatencyBucket: Codable, Sendable, Equatable {
    /// The upper bound; nil for infinity.
    package var seconds: Double?
    package var count: UInt64

    package init(seconds: Double?, count: UInt64) {
      self.seconds = seconds
      self.count = count
    }
  }

  package var answered: [AnswerCount] = []
  package var dropped: [Drop] = []
  package var upstream = Upstream()

  package init() {}
}

extension DNSStatusReport {
  /// Whether the DNS server listens on an address that containers can reach.
  package var hasContainerNameserver: Bool { !containerNameservers.isEmpty }

  /// The `nameserver` entries for an overlay container's resolv.conf.
  package var containerNameservers: [IPv4Address] {
    resolver.map { [$0] } ?? addresses.filter(\.isReachableFromContainers)
  }
}

extension IPv4Address {
  /// Whether a container can use this address as a DNS server: neither loopback nor 0.0.0.0.
  package var isReachableFromContainers: Bool { bits >> 24 != 127 && bits != 0 }
}

// DNS helpers shared by the CNI and netavark plugins for Podman.
extension DNSStatusReport {
  /// A container's first search domain, in which the resolver serves network-scoped short names.
  ///
  /// Without it the host's domains would be searched first. The overlay domain would turn short
  /// names into FQDNs, which resolve across all networks.
  package static let searchDomain: String = "dns.podman"

  /// Returns the resolver address for an interface like `eth1`; nil if the resolver is unavailable.
  ///
  /// Up to four interfaces get distinct addresses, because `podman network disconnect` removes a
  /// server from resolv.conf even if another network uses it.
  package func server(behind interface: String) -> IPv4Address? {
    guard let resolver else { return nil }
    let number: UInt32 = UInt32(interface.drop { !$0.isNumber }) ?? 0
    let all: IPv4Prefix = OverlayDNS.resolverAddresses
    return IPv4Address(bits: all.network.bits | (resolver.bits &+ number) & ~all.mask)
  }

  /// Converts Podman's container name and aliases to `AttachRequest.names`. Drops the short ID, and
  /// drops invalid DNS names so that the container still starts.
  package func names(among words: [String], ofContainer identifier: String) -> [String] {
    let suffix: String = "." + domain.lowercased().split(separator: ".").joined(separator: ".")
    var seen: Set<String> = [String(identifier.prefix(DockerName.shortLength))]
    let names: [String] = words.map { word in
      word.contains(".") && !word.lowercased().hasSuffix(suffix) ? word + suffix : word
    }.filter { Self.isName($0) && seen.insert($0.lowercased()).inserted }
    return Array(names.prefix(DNSRecordRequest.countMax))
  }

  /// Checks the length limits of RFC 1035, section 2.3.4.
  private static func isName(_ text: String) -> Bool {
    text.utf8.count <= 253 && text.utf8.allSatisfy { 0x21...0x7E ~= $0 && $0 != UInt8(ascii: "\\") }
      && text.split(separator: ".", omittingEmptySubsequences: false).allSatisfy {
        1...63 ~= $0.utf8.count
      }
  }
}
