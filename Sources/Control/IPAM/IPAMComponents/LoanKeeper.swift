// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import IPAM
internal import Inet
internal import Mesh
internal import Presence
internal import Store

/// Connects `LoanExchange` and `UsageAudit` to gossip, the store and the other components.
struct LoanKeeper {
  static let channel = GossipChannel("weft-loans")

  private let book: AddressBook
  private(set) var exchange: LoanExchange
  /// Both are as last announced.
  private var borrowers: Set<PeerName> = []
  private var unconfirmed: Set<PeerName> = []

  init(_ book: AddressBook, saved: [Loan]) {
    self.book = book
    exchange = LoanExchange(saved: saved, &book.allocator)
  }

  /// Returns false if the event is of no concern.
  mutating func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) -> Bool {
    switch event {
    case .gossipDelivered(let message) where message.channel == Self.channel:
      do { try receive(message, at: now, &outbox) } catch {
        outbox.send(.peers(.refuse(message, problem: error.description)))
      }
    case .stateWanted(Self.channel, let audience):
      send(exchange.loans.filter { audience.lacks($0.gossipHash.bucket) }, to: audience, &outbox)
    case .digestWanted(Self.channel):
      var digest = GossipDigest()
      for hash in exchange.loans.map(\.gossipHash) { digest.insert(hash.value, into: hash.bucket) }
      outbox.send(.peers(.digest(Self.channel, digest)))
    case .presence(let change):
      exchange.handle(change, book.allocator)
      book.usage.handle(
        change, book.allocator, isResuming: now.time < exchange.trustEnd, at: now.time)
      if !change.retired.isEmpty { exchange.expire(&book.allocator, at: now.time) }
    case .second: exchange.expire(&book.allocator, at: now.time)
    case .retiring: leave()
    default: return false
    }
    return true
  }

  private mutating func receive(
    _ gossip: GossipMessage, at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(AddressError) {
    let news: [Loan]? = try LoanMessage(bytes: gossip.payload).map {
      book.usage.handle($0, from: gossip.source, book.allocator, at: now.time)
      return exchange.handle($0, from: gossip.source, &book.allocator, at: now.time)
    }
    switch gossip.way {
    case .gossip: send(news ?? [], to: gossip.onward, &outbox)
    case .broadcast:
      outbox.send(.peers(.sendGossip(Self.channel, gossip.payload, to: gossip.onward)))
    case .unicast: break
    }
  }

  private func send(_ loans: [Loan], to audience: GossipRecipients, _ outbox: inout EventOutbox) {
    guard !loans.isEmpty else { return }
    outbox.send(.peers(.sendGossip(Self.channel, LoanMessage.update(loans).bytes, to: audience)))
  }

  mutating func leave() { exchange.leave(&book.allocator) }

  mutating func unpin(_ subnet: IPv4Prefix) { exchange.unpin(subnet, &book.allocator) }

  mutating func takeBack(from peer: PeerName) -> UInt64 {
    exchange.takeBack(from: peer, &book.allocator)
  }

  mutating func advance(at now: MeshInstant, _ outbox: inout EventOutbox) {
    let mayLend: Bool = book.pendingWrites.problem == nil
    for effect in exchange.advance(&book.allocator, mayLend: mayLend, at: now.time) {
      switch effect {
      case .save(let start, let loan): book.pendingWrites.add(StoreChange(.loan, "\(start)", loan))
      case .announce(let message, let peer):
        let audience: GossipRecipients = peer.map { .peer($0) } ?? .everybody
        book.pendingWrites.add(.sendGossip(message.bytes, on: Self.channel, to: audience))
      case .send(let message, let peer):
        outbox.sendOncePublished(.peers(.sendGossip(Self.channel, message.bytes, to: .peer(peer))))
      }
    }
    if borrowers != book.allocator.borrowers {
      borrowers = book.allocator.borrowers
      outbox.send(.presence(.borrowers(borrowers)))
    }
    if book.allocator.main.isBorrower || !exchange.loans.isEmpty {
      book.usage.activate(book.allocator, at: now.time)
    }
  }

  /// Call after the lost addresses have been announced.
  mutating func finishAudits(at now: MeshInstant, _ outbox: inout EventOutbox) {
    for (message, peer) in book.usage.takeMessages(book.allocator, at: now.time) {
      let audience: GossipRecipients = peer.map { .peer($0) } ?? .everybody
      outbox.sendOncePublished(.peers(.sendGossip(Self.channel, message.bytes, to: audience)))
    }
    let current: Set<PeerName> = exchange.unconfirmedHosts(book.allocator)
      .union(book.usage.unconfirmedHosts)
    if current != unconfirmed { outbox.emit(.unconfirmedHosts(current)) }
    unconfirmed = current
  }
}

extension Loan {
  fileprivate var gossipHash: GossipHash {
    var hash = GossipHash()
    hash.add(bytes: bytes)
    return hash
  }
}
