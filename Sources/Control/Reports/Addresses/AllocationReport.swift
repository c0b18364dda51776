// SPDX-License-Identifier: Apache-2.0

package import Inet

/// How the addresses of the overlay are divided among hosts, and who waits for one.
package struct AllocationReport: Codable, Sendable, Equatable {
  /// How far the range is divided.
  package enum Phase: String, Codable, Sendable {
    /// Nobody has needed an address yet.
    case idle
    /// Hosts are about to agree.
    case electing
    /// This host, which has no vote, has asked the others to agree.
    case priming
    /// The range is divided.
    case ready
    /// This host has handed its addresses over.
    case left
    /// This host gives out no addresses; `problems` says why.
    case off
  }

  /// What is known of an agreement under way.
  package struct Consensus: Codable, Sendable, Equatable {
    /// Hosts that are known to take part.
    package var known: Int
    /// How many have to agree.
    package var quorum: Int

    /// Describes an agreement.
    package init(known: Int, quorum: Int) {
      self.known = known
      self.quorum = quorum
    }
  }

  /// A part of the range, which one host gives out.
  package struct OwnedRange: Codable, Sendable, Equatable {
    /// Its first address.
    package var first: IPv4Address
    /// How many addresses it has.
    package var size: UInt64
    /// The host.
    package var owner: PeerReference
    /// Whether the host is there.
    package var isReachable: Bool
    /// How often the part has changed.
    package var version: UInt32

    /// Describes a part.
    package init(
      first: IPv4Address, size: UInt64, owner: PeerReference, isReachable: Bool, version: UInt32
    ) {
      self.first = first
      self.size = size
      self.owner = owner
      self.isReachable = isReachable
      self.version = version
    }

    private enum CodingKeys: String, CodingKey {
      case first, size, owner, version
      case isReachable = "reachable"
    }
  }

  /// All that one host gives out.
  package struct PeerTotal: Codable, Sendable, Equatable {
    /// The host.
    package var owner: PeerReference
    /// How many addresses it has to give.
    package var count: UInt64
    /// Whether the host is there.
    package var isReachable: Bool
    /// Seconds since it went, as far as this host knows; nil if it is there.
    package var goneSeconds: UInt64?

    /// Describes a share.
    package init(owner: PeerReference, count: UInt64, isReachable: Bool, goneSeconds: UInt64?) {
      self.owner = owner
      self.count = count
      self.isReachable = isReachable
      self.goneSeconds = goneSeconds
    }

    private enum CodingKeys: String, CodingKey {
      case owner, count
      case isReachable = "reachable"
      case goneSeconds = "gone_seconds"
    }
  }

  /// Somebody who waits for an address.
  package struct PendingRequest: Codable, Sendable, Equatable {
    /// Who it is for.
    package var holder: String
    /// The address that is claimed, or the subnet of which any will do.
    package var wanted: IPv4Prefix
    /// Whether it is that address and no other.
    package var isClaim: Bool
    /// How long it has waited.
    package var seconds: UInt64
    /// What for, as a sentence.
    package var reason: String

    /// Describes who waits.
    package init(
      holder: String, wanted: IPv4Prefix, isClaim: Bool, seconds: UInt64, reason: String
    ) {
      self.holder = holder
      self.wanted = wanted
      self.isClaim = isClaim
      self.seconds = seconds
      self.reason = reason
    }

    private enum CodingKeys: String, CodingKey {
      case holder, wanted, seconds, reason
      case isClaim = "claim"
    }
  }

  /// How far the range is divided.
  package var phase: Phase
  /// All addresses that are given out, the same on every host.
  package var range: IPv4Prefix
  /// Where addresses come from if nobody says otherwise.
  package var defaultSubnet: IPv4Prefix
  /// What comes before an address to make one of IPv6; nil if containers get none.
  package var ipv6Prefix: ClusterPrefix?
  /// Nil unless hosts are about to agree.
  package var consensus: Consensus?
  /// The range in the order of addresses; empty until it is divided.
  package var parts: [OwnedRange]
  /// Who has how much; this host first.
  package var shares: [PeerTotal]
  /// How many addresses of the range are in use on this host.
  package var activeCount: Int
  /// Who waits, the longest first.
  package var waiting: [PendingRequest]
  /// What is wrong and what to do about it, a sentence each.
  package var problems: [String]

  /// Puts the parts together.
  package init(
    phase: Phase, range: IPv4Prefix, defaultSubnet: IPv4Prefix, consensus: Consensus? = nil,
    parts: [OwnedRange] = [], shares: [PeerTotal] = [], activeCount: Int = 0,
    waiting: [PendingRequest] = [],
    problems: [String] = []
  ) {
    self.phase = phase
    self.range = range
    self.defaultSubnet = defaultSubnet
    self.consensus = consensus
    self.parts = parts
    self.shares = shares
    self.activeCount = activeCount
    self.waiting = waiting
    self.problems = problems
  }

  private enum CodingKeys: String, CodingKey {
    case phase, range, consensus, parts, shares, waiting, problems
    case defaultSubnet = "default_subnet"
    case ipv6Prefix = "ipv6_prefix"
    case activeCount = "active"
  }
}

/// Who has which addresses on this host.
package struct AddressOwnerReport: Codable, Sendable, Equatable {
  /// A container's identifier, the path of its network namespace, or `weft:expose`.
  package var holder: String
  /// Its addresses, in their order.
  package var addresses: [IPv4Prefix]

  /// Names a holder's addresses.
  package init(holder: String, addresses: [IPv4Prefix]) {
    self.holder = holder
    self.addresses = addresses
  }

  /// The holder of the host's own addresses on the overlay.
  package static let host = "weft:expose"
  /// Stands for whoever has no name: what it is given is held under the address itself, like
  /// `10.32.0.5`, so each request brings another one.
  package static let nameless = "_"

  /// The holder of an attachment's addresses: where its namespace is, with the interface's name
  /// unless that is the usual one, or Docker has chosen it.
  package static func attachment(netns: String, interface: String) -> String {
    interface == APIDefaults.interfaceName || DockerName.container(linkedBy: netns) != nil
      ? netns : "\(netns) \(interface)"
  }

  /// The holder of what Docker has asked for a container with this hardware address.
  package static func docker(_ mac: MACAddress) -> String { "docker \(mac)" }

  /// Whether a holder is a container of Docker, and not a whole network.
  package static func isDockers(_ holder: String) -> Bool {
    holder.hasPrefix("docker ") && MACAddress(String(holder.dropFirst(7))) != nil
  }

  /// Who has an address that was given to a holder.
  package static func holder(_ holder: String, of address: IPv4Prefix) -> String {
    holder == nameless ? address.address.description : holder
  }
}

/// What came of taking over the addresses of a host that is gone.
package struct TakeoverReport: Codable, Sendable, Equatable {
  /// The host.
  package var peer: PeerReference
  /// How many addresses were its own.
  package var count: UInt64

  /// Describes what was taken over.
  package init(peer: PeerReference, count: UInt64) {
    self.peer = peer
    self.count = count
  }
}

/// What came of handing over the addresses of this host.
package struct LeaveReport: Codable, Sendable, Equatable {
  /// Who has them now; nil if there is no other host.
  package var heir: PeerReference?

  /// Names the heir.
  package init(heir: PeerReference?) {
    self.heir = heir
  }
}

/// Numbers that follow from the others.
extension AllocationReport {
  /// How many addresses the range has.
  package var rangeCount: UInt64 { 1 << UInt64(32 - range.length) }

  /// How many addresses this host can give out without asking anybody.
  package var freeCount: UInt64 {
    let own = shares.first?.count ?? 0
    return own - min(own, UInt64(clamping: activeCount))
  }

  /// How many addresses belong to hosts that are not there.
  package var unreachableCount: UInt64 {
    shares.filter { !$0.isReachable }.reduce(0) { $0 &+ $1.count }
  }
}
