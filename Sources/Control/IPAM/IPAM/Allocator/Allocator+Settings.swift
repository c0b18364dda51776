// SPDX-License-Identifier: Apache-2.0

public import Inet

/// How the allocation range is first divided among the peers.
///
/// Hosts that join later should be observers; otherwise a partitioned group of them could reach a
/// quorum and create a second ring.
public enum RingBootstrap: Sendable, Hashable {
  /// A majority of `peerCount` peers agrees by Paxos when the first address is requested.
  case consensus(peerCount: Int)
  /// The range is divided immediately among these peers. The list must be the same on all hosts.
  case seed([PeerName])
  /// This host triggers consensus among the other peers but does not vote.
  case observer
}

extension AddressAllocator {
  public struct Settings: Sendable, Hashable {
    /// The allocation range, which must be the same on all peers.
    public var range: IPv4Prefix
    /// The subnet for requests that specify none. It must lie within `range`.
    public var defaultSubnet: IPv4Prefix
    public var start: RingBootstrap
    /// The addresses that only a claim can get.
    public var excluded: [IPv4Prefix] = []
    /// How long a peer may be unreachable before the majority reclaims its ranges; nil disables
    /// this. A host in a minority partition stops allocating after the same time.
    public var takesOverAfter: Duration?
    /// How long a restarted host waits for a peer's ring before it allocates.
    public var listensFirst: Duration
    /// How long after its start a host without a ring waits for one before it proposes another.
    public var listensBeforeElection: Duration = .zero
    /// On an ephemeral host, how long it may be absent before it loses its addresses. Such a host
    /// ignores `start` and `takesOverAfter`.
    public var loanTerm: Duration?
    /// A hash of an ephemeral host's key.
    public var keyHash: UInt32 = 0

    public init(
      range: IPv4Prefix, defaultSubnet: IPv4Prefix? = nil, start: RingBootstrap,
      takesOverAfter: Duration? = nil, listensFirst: Duration = .seconds(5)
    ) {
      self.range = range
      self.defaultSubnet = defaultSubnet ?? range
      self.start = start
      self.takesOverAfter = takesOverAfter
      self.listensFirst = listensFirst
    }

    /// Validates the range and the default subnet.
    public func check() throws(AddressError) {
      for subnet in [range, defaultSubnet] {
        if let problem = SubnetValidator.problem(of: subnet) {
          throw .subnet(subnet, problem: problem)
        }
      }
      guard range.network.isUnicast, range.broadcast.isUnicast else {
        throw .subnet(range, problem: "these are not valid host addresses")
      }
      guard range.contains(defaultSubnet.network), defaultSubnet.length >= range.length else {
        throw .subnet(defaultSubnet, problem: "it is not within the range \(range)")
      }
    }
  }
}
