// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials

/// The names of the files in `mesh.keys_directory`.
package enum KeyFiles {
  package static let defaultDirectory: String = "/etc/weft/keys"
  package static let hostKey: String = "host.key"
  package static let membership: String = "membership"
  package static let limited: String = "limited"
  package static let ephemeral: String = "ephemeral"
  package static let token: String = "token"
}

/// Cryptographic work that `weft` pipes to a short-lived child process, because `weft` links no
/// cryptographic library. The running daemon never receives a task.
package struct KeyTask: Codable, Sendable {
  package enum Operation: String, Codable, Sendable {
    case createRoot, checkRoot, replaceRoot, readToken, readMembership, invite, withdraw, remove
  }

  package struct Invitation: Codable, Sendable {
    /// Unix time in seconds; nil if the invitation never expires.
    package var expiry: Int?
    package var isReusable: Bool = false
    /// Whether hosts join without a member's countersignature, as a cluster's first hosts must.
    package var isFounding: Bool = false
    package var note: String = ""
    /// The name of a limited host; nil for full members.
    package var limited: String?
    /// The term of ephemeral hosts in seconds; nil for other hosts.
    package var term: Int?
    /// The addresses to dial. `KeyTask.ids` has the host at each address, or an empty string.
    package var addresses: [String] = []

    package init() {}
  }

  package struct Result: Codable, Sendable {
    package var error: String?
    /// Whether the error is an incomplete token, which more input could complete.
    package var isTruncated: Bool = false
    /// Whether the token or the membership file is that of a limited host; nil means false.
    package var isLimited: Bool?
    /// Likewise for an ephemeral host.
    package var isEphemeral: Bool?
    /// The cluster's ID.
    package var cluster: String = ""
    package var settings: [String: String] = [:]
    /// The cluster's root key in text form; empty unless one was created, checked or replaced.
    package var rootKey: String = ""
    /// The token with which a host joins the cluster; empty if the operation yields none.
    package var token: String = ""
    package var invitationID: String = ""
    package var invitation = Invitation()
    /// Signed membership records, encoded for `API.publishRecords`.
    package var records = Data()
    /// Likewise, the record of the members that a reusable token names.
    package var pins: Data?
    /// The IDs of the hosts that the records certify anew.
    package var recertified: [String] = []

    package init() {}
  }

  package var operation: Operation
  /// The contents of the file with the root key, the token or the membership.
  package var secret: Data
  /// The cluster's membership records; nil without a running member.
  package var roster: RosterReport?
  /// The settings of a new cluster, as TOML values by dotted key.
  package var settings: [String: String] = [:]
  package var invitation = Invitation()
  /// The IDs of the hosts or invitations that the operation applies to.
  package var ids: [String] = []
  /// The ID of the host that will store a new root key.
  package var holder: String?
  /// Whether a replaced root key can still remove hosts; nil means false.
  package var keepsLateRemovals: Bool?

  package init(_ operation: Operation, secret: [UInt8] = []) {
    self.operation = operation
    self.secret = Data(secret)
  }
}
