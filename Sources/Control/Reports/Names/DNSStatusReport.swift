// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The names of containers, and who is told of them.
package struct DNSStatusReport: Codable, Sendable, Equatable {
  /// The domain of all names, with a dot at its end.
  package var domain: String
  /// Whether names that are not known do not exist; just after a start others may tell of them.
  package var isComplete: Bool
  /// Seconds for which an answer may be kept.
  package var timeToLive: UInt32
  /// Where this host's containers ask, `resolverAddress`; nil if that cannot be served.
  package var resolver: IPv4Address?
  /// Where else queries are answered.
  package var addresses: [IPv4Address]
  /// The port of UDP and TCP that clients ask at.
  package var port: UInt16
  /// Who is asked about all other names; empty until somebody wanted to know one.
  package var servers: [IPv4Address]
  /// Those of IPv6, like `fe80::1%eth0`; nil without any.
  package var ipv6Servers: [String]?
  /// Names that there are, one for each container and address.
  package var count: Int
  /// Those of this host.
  package var ownCount: Int
  /// What became of queries.
  package var queries: DNSQueryReport
  /// What is wrong and what to do about it, a sentence each.
  package var problems: [String]
  /// The names, in their order; nil in the status as a whole.
  package var entries: [DNSEntryReport]?

  /// The address of each host's resolver, 169.254.87.53; it is link-local (RFC 3927), and none
  /// that a cloud uses.
  package static let resolverAddress = IPv4Address(bits: 0xA9FE_5735)
  /// On the overlay it answers at these four, for runtimes that need one for each network.
  package static let resolverAddresses = IPv4Prefix(
    IPv4Address(bits: 0xA9FE_5734), clamping: 30)

  /// Describes names of which there are none yet.
  package init(domain: String, isComplete: Bool, timeToLive: UInt32, port: UInt16) {
    self.domain = domain
    self.isComplete = isComplete
    self.timeToLive = timeToLive
    self.port = port
    addresses = []
    servers = []
    count = 0
    ownCount = 0
    queries = DNSQueryReport()
    problems = []
  }

  /// The servers of both families.
  package var allServers: [String] { servers.map(\.description) + (ipv6Servers ?? []) }

  private enum CodingKeys: String, CodingKey {
    case domain, resolver, addresses, port, servers, count, queries, problems, entries
    case isComplete = "complete"
    case timeToLive = "ttl_seconds"
    case ownCount = "own"
    case ipv6Servers = "ipv6_servers"
  }
}

/// A name of a container for one of its addresses.
package struct DNSEntryReport: Codable, Sendable, Equatable {
  /// The whole name, with a dot at its end.
  package var hostname: String
  /// The address.
  package var address: IPv4Address
  /// The container's identifier; `weave:extern` for a machine that is none.
  package var container: String
  /// The host that it is on.
  package var origin: PeerReference
  /// How often it was changed.
  package var version: Int64
  /// When it was removed, in seconds since 1970; 0 while it holds.
  package var removedAt: Int64

  /// Describes a name.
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

/// What became of queries for names since weftd started.
package struct DNSQueryReport: Codable, Sendable, Equatable {
  /// Answered queries that have this in common.
  package struct AnswerCount: Codable, Sendable, Equatable {
    /// The type of the record that was asked for, like `A`; `other` for rare ones.
    package var type: String
    /// The code of the answer, like `NXDOMAIN`; `other` for rare ones.
    package var result: String
    /// `udp` or `tcp`.
    package var transport: String
    /// How many there were.
    package var count: UInt64

    /// Describes a kind.
    package init(type: String, result: String, transport: String, count: UInt64) {
      self.type = type
      self.result = result
      self.transport = transport
      self.count = count
    }
  }

  /// Queries that got no answer, for one reason.
  package struct Drop: Codable, Sendable, Equatable {
    /// The reason, as a word.
    package var reason: String
    /// How many there were.
    package var count: UInt64

    /// Counts a reason.
    package init(reason: String, count: UInt64) {
      self.reason = reason
      self.count = count
    }
  }

  /// What became of queries for other servers, in words for each count.
  package struct Upstream: Codable, Sendable, Equatable {
    /// Queries that were taken.
    package var asked: UInt64 = 0
    /// Those that no server answered.
    package var unanswered: UInt64 = 0
    /// Those that were refused, as too many were open or no server is known.
    package var refused: UInt64 = 0
    /// Messages that answer no open query.
    package var unrelated: UInt64 = 0
    /// Answers of servers that could not help, or that could not be read.
    package var failures: UInt64 = 0
    /// Queries that were asked again by TCP.
    package var repeated: UInt64 = 0
    /// How many answers took at most so many seconds, each counting those before it too.
    package var latency: [LatencyBucket] = []
    /// Seconds that all answers took together.
    package var latencySum: Double = 0

    /// Nobody was asked.
    package init() {}

    private enum CodingKeys: String, CodingKey {
      case asked, unanswered, refused, unrelated, failures, repeated, latency
      case latencySum = "latency_sum"
    }
  }

  /// How many answers took at most so long.
  package struct LatencyBucket: Codable, Sendable, Equatable {
    /// Seconds; nil for any time.
    package var seconds: Double?
    /// How many there were.
    package var count: UInt64

    /// Describes a step.
    package init(seconds: Double?, count: UInt64) {
      self.seconds = seconds
      self.count = count
    }
  }

  /// Answered queries, by what they have in common.
  package var answered: [AnswerCount] = []
  /// Queries without an answer.
  package var dropped: [Drop] = []
  /// What became of queries for other servers.
  package var upstream = Upstream()

  /// Nobody asked.
  package init() {}
}

extension DNSStatusReport {
  /// Whether there is an address at which containers can ask.
  package var hasContainersServer: Bool { !containersServers.isEmpty }

  /// What the resolv.conf of a container on the overlay is to name.
  package var containersServers: [IPv4Address] {
    resolver.map { [$0] } ?? addresses.filter(\.isContainersServer)
  }
}

extension IPv4Address {
  /// Whether a container can ask at the address: it is not one of the loopback.
  package var isContainersServer: Bool { bits >> 24 != 127 && bits != 0 }
}

// What the plugins for podman, by CNI and by netavark, make of names.
extension DNSStatusReport {
  /// The first domain that a container searches; in it the resolver answers its short names.
  ///
  /// Without one the host's domains would be searched first. With the overlay's own each short name
  /// would be a full one, which all networks hear.
  package static let searchDomain: String = "dns.podman"

  /// Where a container asks by an interface like `eth1`; nil if the resolver is not served.
  ///
  /// Each of four interfaces has an address of its own: podman takes a network's server out of
  /// resolv.conf at `network disconnect`, also if another network has named the same.
  package func server(behind interface: String) -> IPv4Address? {
    guard let resolver else { return nil }
    let number: UInt32 = UInt32(interface.drop { !$0.isNumber }) ?? 0
    let all: IPv4Prefix = Self.resolverAddresses
    return IPv4Address(bits: all.network.bits | (resolver.bits &+ number) & ~all.mask)
  }

  /// What podman calls a container, as the `names` of an `AttachRequest`.
  ///
  /// What cannot be a name in DNS is left out, so that the container starts all the same, and so is
  /// the beginning of its identifier.
  package func names(among words: [String], ofContainer identifier: String) -> [String] {
    let suffix: String = "." + domain.lowercased().split(separator: ".").joined(separator: ".")
    var seen: Set<String> = [String(identifier.prefix(DockerName.shortLength))]
    let names: [String] = words.map { word in
      word.contains(".") && !word.lowercased().hasSuffix(suffix) ? word + suffix : word
    }.filter { Self.isName($0) && seen.insert($0.lowercased()).inserted }
    return Array(names.prefix(AttachRequest.nameCountMax))
  }

  /// The lengths are those of RFC 1035, section 2.3.4.
  private static func isName(_ text: String) -> Bool {
    text.utf8.count <= 253 && text.utf8.allSatisfy { 0x21...0x7E ~= $0 && $0 != UInt8(ascii: "\\") }
      && text.split(separator: ".", omittingEmptySubsequences: false).allSatisfy {
        1...63 ~= $0.utf8.count
      }
  }
}
