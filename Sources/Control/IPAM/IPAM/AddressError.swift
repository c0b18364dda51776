// SPDX-License-Identifier: Apache-2.0

public import Inet

/// An error in allocating, claiming or reclaiming addresses, or in an IPAM message.
public enum AddressError: Error, Hashable, Sendable {
  /// A peer sent an invalid IPAM message.
  case malformed(String)
  /// The subnet is unsuitable for allocation.
  case subnet(IPv4Prefix, problem: String)
  /// The address is already allocated to another holder on this host.
  case held(IPv4Address, holder: String)
  /// The peer that owns the address refused to donate it.
  case owned(IPv4Address, peer: String)
  /// The peer that owns the address is unreachable.
  case unreachable(IPv4Address, peer: String)
  /// The ranges of a connected peer cannot be reclaimed.
  case connected(peer: String)
  /// There is no peer of this name or nickname.
  case unknownPeer(String)
  /// Several peers have the nickname.
  case ambiguousPeer(String, peers: [PeerName])
  /// This host has handed over its ranges and no longer allocates.
  case hasLeft
  /// An ephemeral host cannot own ranges.
  case ephemeral
}

extension AddressError: CustomStringConvertible {
  public var description: String {
    switch self {
    case .malformed(let what): "invalid IPAM message: \(what)"
    case .subnet(let subnet, let problem): "no address can be allocated from \(subnet): \(problem)"
    case .held(let address, let holder):
      "address \(address) is in use: \(holder) has it; choose another one, or detach it there"
    case .owned(let address, let peer):
      "address \(address) is owned by other peer \(peer), where it is in use; choose another one, "
        + "or free it there"
    case .unreachable(let address, let peer):
      "address \(address) is owned by \(peer), which does not answer; choose another one, or run "
        + "'weft rmpeer' if that host is gone for good"
    case .connected(let peer):
      "\(peer) is still connected, so its addresses are in use; run 'weft reset' on that host "
        + "instead"
    case .unknownPeer(let name):
      "there is no peer '\(name)'; 'weft status ipam' lists names and nicknames"
    case .ambiguousPeer(let nickname, let peers):
      "several peers are called '\(nickname)'; name one of "
        + peers.map(\.description).joined(separator: ", ")
    case .ephemeral:
      "an ephemeral host cannot take addresses over; run 'weft rmpeer' on a permanent host"
    case .hasLeft: "this host has handed its addresses over to the others; start weftd again"
    }
  }
}
