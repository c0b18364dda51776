// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Where the first ring comes from.
///
/// Hosts that join later are observers: enough of them in a network of their own could otherwise
/// divide the range a second time.
public enum RingBootstrap: Sendable, Hashable {
  /// Peers agree as soon as somebody needs an address: more than half of so many.
  case consensus(peerCount: Int)
  /// The range is divided among these peers at once; the list is the same on all of them.
  case seed([PeerName])
  /// Others agree; this host only asks them to.
  case observer
}

extension AddressAllocator {
  /// What does not change while the allocator lives.
  public struct Settings: Sendable, Hashable {
    /// All addresses that are given out, the same on all peers.
    public var range: IPv4Prefix
    /// Where addresses come from if nobody says otherwise; within the range, usually all of it.
    public var defaultSubnet: IPv4Prefix
    /// Where the first ring comes from.
    public var start: RingBootstrap
    /// Peers that are gone for so long are taken over by those who are still a majority; nil: by
    /// `takeOver` only.
    ///
    /// A host that is cut off for so long gives out no new addresses either.
    public var takesOverAfter: Duration?
    /// How long a restarted host waits to hear what became of its addresses, if it hears nobody.
    public var listensFirst: Duration

    /// Puts settings together.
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

    /// Throws what is wrong with the range or the default subnet.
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
