// SPDX-License-Identifier: Apache-2.0

package import Inet
internal import Sealing

/// The verified records of a cluster, and the members that follow from the records.
///
/// Under one root the set only grows and merges by union. The members depend on the set alone, not
/// on a clock or on the order of arrival. A succession starts a new set.
package struct Roster: Sendable {
  /// Keeps the set within one gossip message. The root's records are exempt, so that a member
  /// cannot block its removal by filling the set.
  static let recordCountMax: Int = 30_000

  package let cluster: PublicKey
  package private(set) var root: PublicKey
  /// Oldest first.
  private(set) var successions: [SignedRecord] = []
  /// Whether a replaced root has signed a second successor, which this roster ignores.
  package private(set) var hasSeenFork: Bool = false
  private var current = RecordSet()
  private var proofs: [HostIdentity: Proof] = [:]
  private var membersByName: [PeerName: [HostIdentity]] = [:]
  /// The members that may not use their name, because another member has a better claim.
  var outranked: Set<HostIdentity> = []

  /// The records under the current root, with indices.
  private struct RecordSet {
    var all: [SignedRecord.ID: SignedRecord] = [:]
    var tickets: [PublicKey: (ticket: Ticket, record: SignedRecord)] = [:]
    var certificatesBySigner: [PublicKey: [SignedRecord]] = [:]
    var admissionsBySigner: [PublicKey: [(certificate: SignedRecord, record: SignedRecord)]] = [:]
    /// The signers of each host's certificates.
    var issuers: [HostIdentity: [PublicKey]] = [:]
    var signingKeys: Set<PublicKey> = []
    var withdrawn: Set<PublicKey> = []
    var closed: Set<PublicKey> = []
    var removed: Set<HostIdentity> = []
    var certifiedNames: Set<PeerName> = []
    var removedNames: Set<PeerName> = []
  }

  /// The last link of a member's shortest chain of signatures from the root.
  private struct Proof {
    let certificate: SignedRecord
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
    let unknown: [SignedRecord] = records.filter { current.all[$0.id] == nil }
    for record in unknown.sorted(by: { $0.statement.kind.tag < $1.statement.kind.tag }) {
      if current.all[record.id] == nil, isAuthorised(record) {
        // Honest hosts send no forgery, so stop before the sender wastes more processor time.
        guard record.hasValidSignature else { break }
        insert(record)
        added.append(record)
      } else if case .succession = record.statement, !hasSeenFork,
        successions.contains(where: { $0.signer == record.signer && $0.id != record.id })
      {
        guard record.hasValidSignature else { break }
        hasSeenFork = true
      }
    }
    if !added.isEmpty { findMembers() }
    return added
  }

  private func isAuthorised(_ record: SignedRecord) -> Bool {
    switch record.statement {
    case .succession(let next, _):
      record.signer == root && next != root && !successions.contains { $0.signer == next }
    case .certificate: record.signer == root || !isFull && current.tickets[record.signer] != nil
    case .admission(let id):
      !isFull && current.signingKeys.contains(record.signer) && current.all[id]?.subject != nil
    case .ticket, .withdrawal, .removal: record.signer == root
    }
  }

  private mutating func insert(_ record: SignedRecord) {
    switch record.statement {
    case .succession(let next, _):
      (root, current) = (next, RecordSet())
      return successions.append(record)
    case .ticket(let ticket): current.tickets[ticket.key] = (ticket, record)
    case .certificate(let host):
      current.certificatesBySigner[record.signer, default: []].append(record)
      current.issuers[host, default: []].append(record.signer)
      current.signingKeys.insert(host.signingKey)
      current.certifiedNames.insert(host.name)
    case .admission(let id):
      guard let certificate = current.all[id] else { return }
      current.admissionsBySigner[record.signer, default: []].append((certificate, record))
    case .withdrawal(let ticket): current.withdrawn.insert(ticket)
    case .removal(let host, let tickets):
      current.removed.insert(host)
      current.removedNames.insert(host.name)
      current.closed.formUnion(tickets)
    }
    current.all[record.id] = record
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
        !current.removed.contains(host), !void.contains(proof.certificate.signer)
      else { continue }
      proofs[host] = proof
      membersByName[host.name, default: []].append(host)
      for (certificate, record) in current.admissionsBySigner[host.signingKey, default: []] {
        queue.append(Proof(certificate: certificate, admission: (record, host)))
      }
    }
  }

  /// A member that has kept a token can certify a new key under another member's name. The name
  /// stays with the host that was known first or, failing that, whose ticket is not overused.
  private mutating func rankNamesakes(incumbents: Set<HostIdentity>) {
    outranked = []
    for hosts in membersByName.values where hosts.count > 1 {
      let regular: [HostIdentity] = hosts.filter { host in
        tickets(of: host).allSatisfy { $0.terms.isReusable || users(of: $0).count == 1 }
      }
      let owners = [hosts.filter(incumbents.contains), regular].first { !$0.isEmpty }
      outranked.formUnion(Set(hosts).subtracting(owners ?? hosts))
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
  package var digest: [UInt8] {
    SHA256.digest(of: [UInt8](fields: [cluster] + bundle.records.map(\.id)))
  }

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

  func withTicket(_ certificate: SignedRecord) -> [SignedRecord] {
    [certificate, current.tickets[certificate.signer]?.record].compactMap(\.self)
  }

  // MARK: Hosts

  package var members: Set<HostIdentity> { Set(proofs.keys) }
  package var removed: Set<HostIdentity> { current.removed }
  /// The members, the removed hosts, and the hosts whose certificates a removal has voided.
  package var hosts: Set<HostIdentity> { current.removed.union(current.issuers.keys) }

  package func isMember(_ host: HostIdentity) -> Bool { proofs[host] != nil }

  func ownsName(_ host: HostIdentity) -> Bool { isMember(host) && !outranked.contains(host) }

  /// Returns several hosts only after joins on both sides of a partition, or a forgery.
  package func members(named name: PeerName) -> [HostIdentity] { membersByName[name] ?? [] }

  /// Whether the name has had a certificate and no member has the name now.
  package func isRevoked(_ name: PeerName) -> Bool {
    membersByName[name] == nil
      && (current.removedNames.contains(name) || current.certifiedNames.contains(name))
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
    current.issuers[host, default: []].compactMap(ticket)
  }

  package func users(of ticket: Ticket) -> [HostIdentity] {
    current.certificatesBySigner[ticket.key, default: []].compactMap(\.subject)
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
