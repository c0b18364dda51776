// SPDX-License-Identifier: Apache-2.0

import Inet
import MeshAPI

/// Tells the inviter how the new host and the cluster will find each other.
enum InvitationAdvice {
  static func text(naming addresses: [String]) -> String {
    addresses.isEmpty
      ? "The token has no address, so the new host must name a peer."
      : "The new host will connect to \(addresses.joined(separator: ", ")) "
        + "(--address changes that)."
  }

  static func text(term: String) -> String {
    "Each host is retired once it has been unreachable for \(term), and can return only while "
      + "the invitation is open."
  }

  /// A host expects itself and a host at each address, and waits for a majority of these.
  static func text(bootstrapAddressCount count: Int) -> String {
    "In a new cluster, \((count + 1) / 2 + 1) hosts must start with this token before a container "
      + "gets an address."
  }

  static func text(trustingAnyMemberAt names: [String]) -> String {
    """
    The token trusts any member, so that \(names.joined(separator: ", ")) can move to another host.
    A removed host that a new one reaches first could pose as the cluster; a token with only IP \
    addresses prevents that.
    """
  }

  /// Names private addresses only if they are the only way in, as a host elsewhere cannot use them.
  /// `dialled` has the targets at which this host may be waiting for the new one.
  static func text(detected addresses: [String], dialled: [String]) -> String {
    let routable: [String] = addresses.filter { address in
      PeerTarget(address).flatMap { UnderlayAddress($0.host) }?.isPrivate != true
    }
    guard dialled.isEmpty else {
      let way: String =
        routable.isEmpty
        ? "must be on this private network" : "will connect to \(routable.joined(separator: ", "))"
      return """
        This host dials \(dialled.joined(separator: ", ")), so a new host there needs no address.
        Any other host \(way) (--address changes that).
        """
    }
    guard !routable.isEmpty, routable != addresses else { return text(naming: addresses) }
    return "\(text(naming: routable))\nThe token also works within the members' private network."
  }
}
