// SPDX-License-Identifier: Apache-2.0

import APICore
import Components
import Inet
import Membership
import MeshAPI

/// What `mesh.token_file` means to a host that has a certificate: addresses to dial, and
/// differences that the token cannot change.
struct ConfiguredToken {
  /// The members that the token names, with their addresses.
  private(set) var contacts: [Contact] = []
  /// The token's hostnames and anonymous addresses.
  private(set) var peers: [PeerTarget] = []
  private(set) var problem: String?

  /// No file, or no token in it.
  init() {}

  /// `settings` are the cluster's settings as this host runs them.
  init(
    _ file: Result<Token?, MembershipError>, at path: String, beside enrolment: Enrolment,
    settings: [String: String]
  ) {
    let token: Token
    do {
      guard let found: Token = try file.get() else { return }
      token = found
    } catch {
      problem = "the token is ignored: \(error)"
      return
    }
    guard token.roster.cluster == enrolment.roster.cluster else {
      problem =
        "the token in \(path) is for cluster \(fingerprint(of: token.roster.cluster)), but this "
        + "host is still in cluster \(fingerprint(of: enrolment.roster.cluster)): to change "
        + "clusters, run 'weft reset --force' and restart weftd; to stay, delete that file and "
        + "reload"
      return
    }
    peers = token.contacts
      .filter { $0.socketAddress == nil && !enrolment.roster.isRevoked($0.name) }
      .compactMap { PeerTarget($0.address) }
    guard !enrolment.isFrom(token) else { return }
    contacts = token.contacts.filter { $0.socketAddress != nil && $0.name != enrolment.host.name }
    // A host that has not joined takes the whole token at its next reload.
    guard enrolment.hasJoined else { return }
    problem = Self.difference(of: token, from: enrolment, settings: settings).map {
      "the token in \(path) \($0)"
    }
  }

  private static func difference(
    of token: Token, from enrolment: Enrolment, settings: [String: String]
  ) -> String? {
    let terms: Ticket.Terms = token.ticket.terms
    let offered: String = kind(isLimited: terms.limit != nil, term: terms.term)
    let host: HostIdentity = enrolment.host
    let own: String = kind(isLimited: host.isLimited, term: host.tenure?.seconds)
    guard offered == own else {
      return "is for \(offered), but this host stays \(own): to change that, run "
        + "'weft join --force' with the token; otherwise delete that file and reload"
    }
    let keys: [String] = ClusterSettings.keys.filter { key in
      ![enrolment.settings.values[key], settings[key]].contains(token.settings.values[key])
    }
    guard !keys.isEmpty else { return nil }
    return "differs from this host in \(keys.joined(separator: ", ")), which a token sets only "
      + "when a host joins: set them in the host's files, or delete the token, and reload"
  }

  private static func kind(isLimited: Bool, term: Int?) -> String {
    if isLimited { return "a limited host" }
    return term.map { "an ephemeral host with a term of \($0) s" } ?? "a permanent host"
  }
}
