// SPDX-License-Identifier: Apache-2.0

import Components
import Inet
import Membership
import Mesh

/// Sends and compares one version of the membership. Each kind of host has its own channel, which
/// also carries the records of the earlier kinds.
struct RosterGossip {
  static let channel = GossipChannel("weft-membership")
  static let grantChannel = GossipChannel("weft-grants")
  static let ephemeralChannel = GossipChannel("weft-ephemeral")
  /// The buckets of a digest that cover the lasting records. The others cover ephemeral hosts.
  private static let lastingBuckets: Range<UInt8> = 0..<4

  /// The SHA-256 digest of the decisive records and the grants, as polls compare it.
  let pollDigest: [UInt8]
  let hasLimitedHosts: Bool
  private var enrolment: Enrolment
  private let lasting: RecordBundle
  private var digests: [GossipChannel: GossipDigest] = [:]

  init(_ enrolment: Enrolment) {
    let bundle: RecordBundle = enrolment.roster.bundle
    self.enrolment = enrolment
    lasting = bundle.lasting
    hasLimitedHosts = bundle.hasLimitedHosts
    pollDigest = enrolment.digest(with: lasting.decisive)
    digests[Self.channel] = Self.spread(lasting.readable(upTo: .permanent).digest)
    if hasLimitedHosts {
      digests[Self.grantChannel] = Self.spread(
        enrolment.digest(with: lasting.readable(upTo: .limited)))
    }
    if lasting.hasEphemeralTags { digests[Self.ephemeralChannel] = Self.spread(lasting.digest) }
  }

  /// Takes a version that differs only in its ephemeral hosts, which no stored digest covers.
  mutating func updateEphemeralHosts(from enrolment: Enrolment) {
    self.enrolment = enrolment
  }

  // MARK: Digests

  /// `living` has the ephemeral members whose records may be passed on.
  func digest(of channel: GossipChannel, living: @autoclosure () -> [HostIdentity]) -> GossipDigest
  {
    var digest: GossipDigest = digests[channel] ?? GossipDigest()
    guard channel == Self.ephemeralChannel else { return digest }
    for item in living().map(Self.item) { digest.insert(item.hash, into: item.bucket) }
    return digest
  }

  private static func item(for host: HostIdentity) -> (hash: UInt64, bucket: UInt8) {
    func bits(_ key: [UInt8]) -> UInt64 { key.prefix(8).reduce(0) { $0 << 8 | UInt64($1) } }
    let hash: UInt64 = bits(host.handshakeKey) &+ bits(host.tenure?.ticket ?? [])
    return (hash ^ host.name.bits, max(lastingBuckets.upperBound, UInt8(truncatingIfNeeded: hash)))
  }

  /// Spreads a SHA-256 digest over `lastingBuckets`.
  private static func spread(_ digest: [UInt8]) -> GossipDigest {
    var result = GossipDigest()
    for (index, byte) in digest.enumerated() {
      result.insert(UInt64(byte) << (index % 8 * 8), into: UInt8(index / 8))
    }
    return result
  }

  // MARK: Sending

  /// Sends what the recipients lack of a channel.
  func sendState(
    of channel: GossipChannel, living: [HostIdentity], to recipients: GossipRecipients,
    _ outbox: inout EventOutbox
  ) {
    if digests[channel] != nil, Self.lastingBuckets.contains(where: recipients.lacks) {
      send(lasting.records + records(of: living), to: recipients, &outbox)
    } else if channel == Self.ephemeralChannel {
      let lacking: [HostIdentity] = living.filter { recipients.lacks(Self.item(for: $0).bucket) }
      if !lacking.isEmpty { send(records(of: lacking), to: recipients, &outbox) }
    }
  }

  /// The fullest bundle goes first: a new root without its certificates would void their hosts.
  func send(_ records: [SignedRecord], to recipients: GossipRecipients, _ outbox: inout EventOutbox)
  {
    func send(_ message: RosterMessage, on channel: GossipChannel) {
      outbox.send(.peers(.sendGossip(channel, message.bytes, to: recipients)))
    }
    let bundle = RecordBundle(cluster: lasting.cluster, records: records)
    let earlier: RecordBundle = bundle.readable(upTo: .limited)
    if bundle.hasEphemeralTags {
      send(.records(bundle), on: Self.ephemeralChannel)
      if earlier.records.isEmpty { return }
    }
    if hasLimitedHosts { send(.withGrants(earlier, enrolment.sortedGrants), on: Self.grantChannel) }
    send(.records(bundle.readable(upTo: .permanent)), on: Self.channel)
  }

  /// Gives each limited host the roster and its own grant.
  func sendViews(to hosts: [LimitedHost], _ outbox: inout EventOutbox) {
    let bundle: RecordBundle = lasting.readable(upTo: .limited)
    var views: [PeerName?: [UInt8]] = [:]
    for host in hosts where host.peer != nil && !host.isLocal {
      let grants: [Grant] = enrolment.sortedGrants.filter { $0.id == host.macPrefix }
      views[host.peer] = RosterMessage.withGrants(bundle, grants).bytes
    }
    outbox.send(.views(.membership, views))
  }

  /// Tells the limited hosts of the ephemeral ones. Only permanent members do.
  func sendEphemeralViews(
    to hosts: [LimitedHost], living: @autoclosure () -> [HostIdentity], unconfirmed: Set<PeerName>,
    _ outbox: inout EventOutbox
  ) {
    guard !hosts.isEmpty, enrolment.host.kind == .permanent else { return }
    let bundle = RecordBundle(
      cluster: lasting.cluster, records: lasting.decisive.records + records(of: living()))
    guard bundle.hasEphemeralTags else { return }
    let names = Set<PeerName>(enrolment.roster.members.filter(\.isEphemeral).map(\.name))
    let vouched: [PeerName] = names.subtracting(unconfirmed).sorted()
    let view: [UInt8] = RosterMessage.vouching(bundle, vouched).bytes
    var views: [PeerName?: [UInt8]] = [:]
    for host in hosts where host.peer != nil { views[host.peer] = view }
    outbox.send(.views(.ephemeralHosts, views))
  }

  func records(of hosts: [HostIdentity]) -> [SignedRecord] {
    Set(hosts).sorted { $0.name < $1.name }.flatMap(enrolment.roster.forgettableRecords)
  }
}

extension EventOutbox {
  mutating func send(_ message: RosterMessage, to recipients: GossipRecipients) {
    send(.peers(.sendGossip(RosterGossip.channel, message.bytes, to: recipients)))
  }
}
