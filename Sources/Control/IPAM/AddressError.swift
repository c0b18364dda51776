// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Why an address cannot be given, claimed or taken over, or what is wrong with what a peer says.
public enum AddressError: Error, Hashable, Sendable {
  /// A message that no peer can mean; the text says what is wrong with it.
  case malformed(String)
  /// A subnet that no address can be allocated from; the text says why.
  case subnet(IPv4Prefix, problem: String)
  /// The address is somebody else's on this host.
  case held(IPv4Address, holder: String)
  /// The address belongs to another peer, which does not give it away.
  case owned(IPv4Address, peer: String)
  /// The address belongs to another peer, which did not answer.
  case unreachable(IPv4Address, peer: String)
  /// A peer that is there cannot be taken over.
  case connected(peer: String)
  /// There is no peer of this name or nickname.
  case unknownPeer(String)
  /// Several peers have the nickname.
  case ambiguousPeer(String, peers: [PeerName])
  /// This host has handed over its addresses and gives out no more.
  case hasLeft
}

extension AddressError: CustomStringConvertible {
  /// A sentence for people, with what to do where that is known.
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
    case .hasLeft: "this host has handed its addresses over to the others; start weftd again"
    }
  }
}
