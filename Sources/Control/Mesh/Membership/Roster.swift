// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The verified records of a cluster, and the members that follow from the records.
///
/// Under one root the set only grows and merges by union. The members depend on the set alone, not
/// on a clock or on the order of arrival. A succession starts a new set. The one exception is that
/// a host may `forget` ephemeral hosts, on whose records no other membership depends.
///
/// A member that is out of reach during a succession may have heard of a removal that the new root
/// lacks. The new root then keeps its predecessor's removals valid, by a withdrawal that names the
/// predecessor. Such a *late removal* is in the set until the new root repeats the removal.
package struct Roster: Sendable {
  /// Keeps the set within one gossip message. The root's records are exempt, so that a member
  /// cannot block its removal by filling the set.
  static let recordCountMax: Int = 30_000

  /// The cluster's first root key, which identifies the cluster.
  package let cluster: PublicKey
  /// The current root key, which is the cluster's certificate authority.
  package private(set) var root: PublicKey
  /// The records that replaced the root key, oldest first.
  private(set) var successions: [SignedRecord] = []
  /// Whether a replaced root has signed a second successor, which this roster does not follow.
  package private(set) var hasSeenFork: Bool = false
  /// The records under the current root key.
  private var current = RecordSet()
  /// Removals and successions that an earlier root key signed. `merge` tries these again, because
  /// the current root may declare that key's removals valid.
  private var formerRemovals: [SignedRecord] = []
  /// The members, each with the records that prove its membership.
  private var proofs: [HostIdentity: Proof] = [:]
  private var membersByName: [PeerName: [HostIdentity]] = [:]
  /// The members that may not use their peer name, because another member has a better claim.
  var outranked: Set<HostIdentity> = []
  let verifier = SignatureVerifier()

  /// The records under the current root, with indices.
  private struct RecordSet {
    var all: [SignedRecord.ID: SignedRecord] = [:]
    var tickets: [PublicKey: (ticket: Ticket, record: SignedRecord)] = [:]
    var certificatesBySigner: [PublicKey: [SignedRecord]] = [:]
    var admissionsBySigner: [PublicKey: [(certificate: SignedRecord, record: SignedRecord)]] = [:]
    /// The signers of each host's certificates.
    var issuers: [HostIdentity: [PublicKey]] = [:]
    /// The keys that may countersign: those of permanent hosts.
    var signingKeys: Set<PublicKey> = []
    /// The certificates and admissions of each ephemeral host.
    var forgettable: [HostIdentity: [SignedRecord]] = [:]
    var pins: [PublicKey: [PublicKey]] = [:]
    /// The withdrawn tickets, and the former root keys whose removals stay valid.
    var withdrawn: Set<PublicKey> = []
    /// The tickets whose certificates are void because a host that used the ticket was removed.
    var closed: Set<PublicKey> = []
    var removed: Set<HostIdentity> = []
    var certifiedNames: Set<PeerName> = []
    var removedNames: Set<PeerName> = []
    /// The hosts that a former root key has removed, and the current root has not.
    var lateRemovals: [HostIdentity: [SignedRecord.ID]] = [:]
    /// Root keys off this roster's chain, named as successors by roots whose removals are valid.
    var forks: Set<PublicKey> = []
  }

  /// The last link of a member's shortest chain of signatures from the root.
  private struct Proof {
    let certificate: SignedRecord
    /// The countersignature and its signer; nil if the certificate needs none.
    var admission: (record: SignedRecord, by: HostIdentity)?
  }

  /// Keeps the records that verify.
  package init(_ bundle: RecordBundle) {
    (cluster, root) = (bundle.cluster, bundle.cluster)
    merge(bundle.records)
  }

  // MARK: Merging

  /// Adds the records that a known signer has signed, and returns the new ones.
  @discardableResult
  package mutating func merge(_ records: [SignedRecord]) -> [SignedRecord] {
    var added: [SignedRecord] = []
    var (rest, count): ([SignedRecord], Int) = (records, -1)
    // A withdrawal or a fork can authorise records that precede it in the order of tags.
    while added.count > count {
      count = added.count
      let unknown: [SignedRecord] = (rest + formerRemovals).filter { !contains($0) }
      rest = []
      for record in unknown.sorted(by: { $0.statement.kind.tag < $1.statement.kind.tag })
      where !contains(record) {
        let isValid: Bool = isAuthorised(record)
        let isFork: Bool = isFork(record) && !formerRemovals.contains { $0 === record }
        // Honest hosts send no forgery, so stop before the sender wastes more processor time.
        if isValid || isFork && !hasSeenFork, !verifier.accepts(record) {
          if !added.isEmpty { findMembers() }
          return added
        }
        if isFork { hasSeenFork = true }
        if isValid { insert(record) }
        if isValid { added.append(record) } else if record.mayBeLate { rest.append(record) }
      }
    }
    formerRemovals = formerRemovals.filter {
      !($0.removed.map(current.removed.contains) ?? contains($0))
    }
    if !added.isEmpty { findMembers() }
    return added
  }

  private func isFork(_ record: SignedRecord) -> Bool {
    guard case .succession = record.statement else { return false }
    return successions.contains { $0.signer == record.signer }
  }

  /// Whether a key other than the root may still remove hosts.
  private func signsLateRemovals(_ key: PublicKey) -> Bool {
    current.forks.contains(key)
      || current.withdrawn.contains(key) && successions.contains { $0.signer == key }
  }

  /// The former roots whose removals are valid.
  var formerRootsInForce: [PublicKey] { successions.map(\.signer).filter(signsLateRemovals) }

  private func isAuthorised(_ record: SignedRecord) -> Bool {
    switch record.statement {
    case .succession where record.signer != root: !isFull && signsLateRemovals(record.signer)
    case .succession(let next, _): next != root && !successions.contains { $0.signer == next }
    case .removal(let host, _) where record.signer != root:
      !isFull && signsLateRemovals(record.signer)
        && (current.issuers[host] != nil || host.isEphemeral)
        && (!current.removed.contains(host) || current.lateRemovals[host] != nil)
    case .certificate(let host):
      record.signer == root || !isFull && ticket(record.signer)?.mayCertify(host) == true
    case .admission(let id, _), .ephemeralAdmission(let id, _):
      !isFull && current.signingKeys.contains(record.signer)
        && current.all[id]?.subject?.kind == record.statement.hostKind
    case .ticket, .withdrawal, .removal, .pins: record.signer == root
    }
  }

  private mutating func insert(_ record: SignedRecord) {
    switch record.statement {
    case .succession(let next, _) where record.signer != root: current.forks.insert(next)
    case .succession(let next, _):
      formerRemovals += current.all.values.filter(\.mayBeLate)
      (root, current, hasSeenFork) = (next, RecordSet(), false)
      return successions.append(record)
    case .ticket(let ticket): current.tickets[ticket.key] = (ticket, record)
    case .certificate(let host):
      current.certificatesBySigner[record.signer, default: []].append(record)
      current.issuers[host, default: []].append(record.signer)
      if host.kind == .permanent { current.signingKeys.insert(host.signingKey) }
      if host.isEphemeral {
        current.forgettable[host, default: []].append(record)
      } else {
        current.certifiedNames.insert(host.name)
      }
    case .pins(let ticket, let keys): current.pins[ticket] = keys
    case .admission(let id, _), .ephemeralAdmission(let id, _):
      guard let certificate = current.all[id], let host = certificate.subject else { return }
      current.forgettable[host]?.append(record)
      current.admissionsBySigner[record.signer, default: []].append((certificate, record))
    case .withdrawal(let ticket): current.withdrawn.insert(ticket)
    case .removal(let host, let tickets):
      current.removed.insert(host)
      current.removedNames.insert(host.name)
      if record.signer == root {
        current.closed.formUnion(tickets)
        for id in current.lateRemovals.removeValue(forKey: host) ?? [] { current.all[id] = nil }
      } else {
        current.lateRemovals[host, default: []].append(record.id)
      }
    }
    current.all[record.id] = record
  }

  /// Drops the certificates and admissions of ephemeral hosts. Their removals stay.
  package mutating func forget(_ hosts: some Sequence<HostIdentity>) {
    let count: Int = current.all.count
    for host in hosts where host.isEphemeral {
      current.issuers[host] = nil
      for record in current.forgettable.removeValue(forKey: host) ?? [] {
        current.all[record.id] = nil
        current.certificatesBySigner[record.signer]?.removeAll { $0 === record }
        current.admissionsBySigner[record.signer]?.removeAll { $0.record === record }
      }
    }
    if current.all.count < count { findMembers() }
  }

  /// Searches breadth first from the certificates that need no countersignature.
  private mutating func findMembers() {
    let founding: [PublicKey] = current.tickets.filter(\.value.ticket.terms.isFounding).map(\.key)
    // Nobody countersigns a founding certificate, so nothing shows that it preceded a withdrawal.
    let void: Set<PublicKey> = current.closed.union(current.withdrawn.intersection(founding))
    var queue: ArraySlice<Proof> = []
    for signer in [root] + founding.sorted(by: { $0.lexicographicallyPrecedes($1) }) {
      queue += current.certificatesBySigner[signer, default: []].map { Proof(certificate: $0) }
    }
    let incumbents: Set<HostIdentity> = members.subtracting(outranked)
    defer { rankNamesakes(incumbents: incumbents) }
    (proofs, membersByName) = ([:], [:])
    while let proof = queue.popFirst() {
      guard let host = proof.certificate.subject, proofs[host] == nil,
        !isRemoved(host), !void.contains(proof.certificate.signer)
      else { continue }
      proofs[host] = proof
      membersByName[host.name, default: []].append(host)
      // Any other host could have copied the signing key of a host that has admitted others.
      guard host.kind == .permanent else { continue }
      for (certificate, record) in current.admissionsBySigner[host.signingKey, default: []] {
        queue.append(Proof(certificate: certificate, admission: (record, host)))
      }
    }
    displaceEphemeralNamesakes()
  }

  /// An ephemeral host yields its name to a host of another kind, or of a higher generation.
  private mutating func displaceEphemeralNamesakes() {
    for (name, all) in membersByName where all.count > 1 {
      var kept: [HostIdentity] = all.filter { !$0.isEphemeral }
      if kept.isEmpty {
        kept = all.sorted { (generation(of: $0), $0.id) < (generation(of: $1), $1.id) }.suffix(1)
      }
      membersByName[name] = kept
      for host in all where !kept.contains(host) { proofs[host] = nil }
    }
  }

  /// The highest generation with which a member has admitted an ephemeral host, or 0.
  func generation(of host: HostIdentity) -> Int {
    let signers: [PublicKey] = permanentMembers.map(\.signingKey)
    return forgettableRecords(of: host).reduce(0) { highest, record in
      guard case .ephemeralAdmission(_, let generation) = record.statement,
        signers.contains(record.signer)
      else { return highest }
      return max(highest, generation)
    }
  }

  /// A member that has kept a token can certify a new key under another member's name. The name
  /// stays with the host that was known first or, failing that, whose ticket is not overused. A
  /// limited host always yields to a full member.
  private mutating func rankNamesakes(incumbents: Set<HostIdentity>) {
    outranked = []
    for all in membersByName.values where all.count > 1 {
      let hosts: [HostIdentity] = all.allSatisfy(\.isLimited) ? all : all.filter { !$0.isLimited }
      let regular: [HostIdentity] = hosts.filter { host in
        tickets(of: host).allSatisfy { $0.terms.isReusable || users(of: $0).count == 1 }
      }
      let owners = [hosts.filter(incumbents.contains), regular].first { !$0.isEmpty }
      outranked.formUnion(Set(all).subtracting(owners ?? hosts))
    }
  }

  // MARK: Records

  package var isFull: Bool { current.all.count >= Self.recordCountMax }

  /// All records, in an order that every host with the same set shares.
  package var bundle: RecordBundle {
    let sorted: [SignedRecord] = current.all.values.sorted {
      $0.id.lexicographicallyPrecedes($1.id)
    }
    return RecordBundle(cluster: cluster, records: successions + sorted)
  }

  /// The SHA-256 digest of the set.
  package var digest: [UInt8] { bundle.digest }

  package func contains(_ record: SignedRecord) -> Bool {
    current.all[record.id] != nil || successions.contains { $0.id == record.id }
  }

  /// Returns the records that prove a membership, the host's own first; empty for other hosts.
  func chain(of host: HostIdentity) -> [SignedRecord] {
    var (records, next): ([SignedRecord], Proof?) = ([], proofs[host])
    while let proof = next {
      records += withTicket(proof.certificate) + [proof.admission?.record].compactMap(\.self)
      next = proof.admission.flatMap { proofs[$0.by] }
    }
    return records
  }

  package func forgettableRecords(of host: HostIdentity) -> [SignedRecord] {
    current.forgettable[host] ?? []
  }

  func withTicket(_ certificate: SignedRecord) -> [SignedRecord] {
    [certificate, current.tickets[certificate.signer]?.record].compactMap(\.self)
  }

  // MARK: Hosts

  /// Includes the limited and the ephemeral hosts.
  package var members: Set<HostIdentity> { Set(proofs.keys) }
  package var permanentMembers: Set<HostIdentity> { members.filter { $0.kind == .permanent } }
  /// The ephemeral hosts that have a certificate, even a void one.
  package var ephemeralHosts: Set<HostIdentity> { Set(current.forgettable.keys) }
  package var removed: Set<HostIdentity> { current.removed }
  /// The hosts whose removal the current root has not repeated. Weft 0.4 accepts these hosts.
  package var removedLate: Set<HostIdentity> { Set(current.lateRemovals.keys) }
  /// The members, the removed hosts, and the hosts whose certificates a removal has voided.
  package var hosts: Set<HostIdentity> { current.removed.union(current.issuers.keys) }

  var memberCount: Int { proofs.count }

  package func isMember(_ host: HostIdentity) -> Bool { proofs[host] != nil }

  /// The removal of an ephemeral host applies under each of its tickets.
  package func isRemoved(_ host: HostIdentity) -> Bool {
    guard host.isEphemeral else { return current.removed.contains(host) }
    return current.removedNames.contains(host.name)
      && current.removed.contains { $0.name == host.name && $0.handshakeKey == host.handshakeKey }
  }

  func ownsName(_ host: HostIdentity) -> Bool { isMember(host) && !outranked.contains(host) }

  /// Returns several hosts only after joins on both sides of a partition, or a forgery.
  package func members(named name: PeerName) -> [HostIdentity] { membersByName[name] ?? [] }

  /// Whether the name has had a certificate and no member has the name now.
  package func isRevoked(_ name: PeerName) -> Bool {
    membersByName[name] == nil
      && (current.removedNames.contains(name) || current.certifiedNames.contains(name))
  }

  /// The names of present and former limited hosts that no full member has.
  package var limitedNames: Set<PeerName> {
    Set(hosts.filter(\.isLimited).map(\.name)).filter { members(named: $0).allSatisfy(\.isLimited) }
  }

  package var revokedNames: Set<PeerName> {
    current.removedNames.union(current.certifiedNames).filter { membersByName[$0] == nil }
  }

  /// The host on which the current root key was generated.
  package var rootHolder: HostIdentity? {
    if case .succession(_, let holder)? = successions.last?.statement { return holder }
    return tickets.first { $0.terms.isFounding && !$0.terms.isReusable }
      .flatMap { users(of: $0).first }
  }

  // MARK: Tickets

  package var tickets: [Ticket] { current.tickets.values.map(\.ticket) }

  func ticket(_ key: PublicKey) -> Ticket? { current.tickets[key]?.ticket }

  package func tickets(of host: HostIdentity) -> [Ticket] {
    (host.tenure.map { [$0.ticket] } ?? current.issuers[host, default: []]).compactMap(ticket)
  }

  package func users(of ticket: Ticket) -> [HostIdentity] {
    current.certificatesBySigner[ticket.key, default: []].compactMap(\.subject)
  }

  /// The members that a ticket's token trusts; nil if it trusts all, or if that is not recorded.
  package func pinnedMembers(of ticket: Ticket) -> Set<HostIdentity>? {
    current.pins[ticket.key].map { keys in
      permanentMembers.filter { keys.contains($0.handshakeKey) }
    }
  }

  func isClosed(_ ticket: Ticket) -> Bool { current.closed.contains(ticket.key) }

  /// Says whether the ticket admits a host at Unix time `now`. A use by `host` does not count.
  package func state(of ticket: Ticket, for host: HostIdentity? = nil, now: Int) -> Ticket.State {
    if isClosed(ticket) { return .closed }
    if current.withdrawn.contains(ticket.key) { return .withdrawn }
    if !ticket.terms.isReusable, users(of: ticket).contains(where: { $0 != host }) { return .used }
    return now >= ticket.terms.expiry ?? .max ? .expired : .open
  }
}
