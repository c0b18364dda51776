// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The membership section of the status.
package struct MembershipReport: Codable, Sendable, Equatable {
  package enum State: String, Codable, Sendable {
    /// No member has admitted this host yet.
    case joining
    case member
    case removed
  }

  /// The cluster's ID, or `listed` with `membersFile`.
  package var cluster: String
  package var state: State
  package var members: Int
  /// Why members refuse this host; nil if none does.
  package var refusal: String?
  /// The cause of `refusal`; nil from daemons before 0.6.0.
  package var refusalCode: RefusalCode?
  /// What remains to be done while this host accepts peers without a key.
  package var migration: String?
  /// True if peers refuse this host because a running host has its name, as after cloning a disk.
  package var duplicate: Bool?
  /// The limited hosts and their open invitations, if any. A limited host lists only itself.
  package var limited: [LimitedHostReport]?
  /// The messages that limited hosts were not allowed to send; nil if there were none.
  package var refusedMessages: UInt64?
  /// How many of the members are ephemeral; nil if none is.
  package var ephemeral: Int?
  /// This host's term, if it is ephemeral.
  package var termSeconds: UInt64?
  /// The time until each open reusable invitation expires, by ID; nil if none will. An expired
  /// invitation of ephemeral hosts has 0 until it is withdrawn.
  package var invitationSecondsLeft: [String: UInt64]?
  /// `mesh.members_file`, if that decides who is a member.
  package var membersFile: String?
  /// With `membersFile`, this host's key in base 64.
  package var publicKey: String?

  package init(cluster: String, state: State, members: Int, refusal: String?) {
    self.cluster = cluster
    self.state = state
    self.members = members
    self.refusal = refusal
  }

  private enum CodingKeys: String, CodingKey {
    case cluster, state, members, refusal, migration, duplicate, limited, ephemeral
    case termSeconds = "term_seconds"
    case invitationSecondsLeft = "invitation_seconds_left"
    case refusedMessages = "refused_messages"
    case refusalCode = "refusal_code"
    case membersFile = "members_file"
    case publicKey = "public_key"
  }
}

/// A host that has or had a certificate, or a peer without a certificate.
package struct HostReport: Codable, Sendable, Equatable {
  package enum State: String, Codable, Sendable {
    case member, limited, removed
    /// The certificate depended on a removed host.
    case void
    case withoutKey = "no_key"
  }

  /// The host's ID in the cluster; nil for a peer without a certificate.
  package var id: String?
  package var name: PeerName
  package var nickname: String
  package var state: State
  package var isLocal: Bool = false
  package var isReachable: Bool = false
  /// Whether the current root key was generated on the host.
  package var holdsRoot: Bool = false
  /// The address at which this host last saw the host.
  package var address: String?
  /// True if `address` is that of a NAT, at which the host is not known to accept connections.
  package var isBehindNAT: Bool?
  /// How unicast frames to the host are protected; values as in `ConnectionReport.protection`.
  package var protection: String?
  /// Whether the host has the same records as this host; nil if the host did not answer.
  package var isInSync: Bool?
  /// False if the host still accepts a password or open peers; nil if the host did not answer.
  package var requiresKeys: Bool?
  /// The time since a member became unreachable; nil if reachable or never reached by this weftd.
  package var lastContactSeconds: UInt64?
  /// The policies and services that were last written in the host's name.
  package var authored: [String] = []
  /// What a limited host was given; nil for other hosts.
  package var networks: [LimitedHostReport.Network]?
  /// How long an ephemeral host may be unreachable; nil for other hosts.
  package var termSeconds: UInt64?
  /// The rest of that term; nil while it does not run.
  package var retiresInSeconds: UInt64?
  /// False for a version before 0.7.0; nil if the host did not answer.
  package var acceptsEphemeralHosts: Bool?

  package init(id: String?, name: PeerName, nickname: String, state: State) {
    self.id = id
    self.name = name
    self.nickname = nickname
    self.state = state
  }

  /// Whether the host is a full or a limited member.
  package var isAdmitted: Bool { state == .member || state == .limited }

  private enum CodingKeys: String, CodingKey {
    case id, name, nickname, state, address, protection, authored, networks
    case isLocal = "local"
    case isBehindNAT = "behind_nat"
    case isReachable = "reachable"
    case holdsRoot = "holds_root"
    case isInSync = "in_sync"
    case lastContactSeconds = "last_contact_seconds"
    case requiresKeys = "requires_keys"
    case termSeconds = "term_seconds"
    case retiresInSeconds = "retires_in_seconds"
    case acceptsEphemeralHosts = "accepts_ephemeral_hosts"
  }
}

package struct InvitationReport: Codable, Sendable, Equatable {
  package var id: String
  /// `open`, `used`, `expired`, `withdrawn` or `closed`.
  package var state: String
  /// Unix time in seconds; nil if the invitation never expires.
  package var expires: Int?
  package var reusable: Bool
  package var note: String
  /// The nicknames of the hosts that joined with the invitation.
  package var hosts: [String]
  /// The name of the limited host that the invitation is for; nil for full members.
  package var limited: String?
  /// The term of the ephemeral hosts that the invitation is for; nil for other hosts.
  package var termSeconds: UInt64?
  /// Whether all members that an open token trusts are unreachable or removed; nil if unknown.
  package var stranded: Bool?

  package init(
    id: String, state: String, expires: Int?, reusable: Bool, note: String, hosts: [String]
  ) {
    self.id = id
    self.state = state
    self.expires = expires
    self.reusable = reusable
    self.note = note
    self.hosts = hosts
  }

  private enum CodingKeys: String, CodingKey {
    case id, state, expires, reusable, note, hosts, limited, stranded
    case termSeconds = "term_seconds"
  }
}
