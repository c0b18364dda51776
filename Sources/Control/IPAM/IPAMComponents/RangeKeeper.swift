// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import IPAM
internal import Inet
internal import Mesh
internal import Presence

/// Gets each host its part of the rings ahead of need, and tells the presence table who has one.
struct RangeKeeper {
  private let book: AddressBook
  /// Whether this is a limited host, which shares its rings with no peer.
  private let isAlone: Bool
  private var subnetUsers: [IPv4Prefix: SubnetUsers] = [:]
  /// Both are as last sent to the presence table.
  private var owners: Set<PeerName>?
  private var expected: Set<PeerName> = []
  /// Whether an ephemeral host has yet to ask for spare addresses of the default subnet.
  private var isReserveDue: Bool = true

  init(_ book: AddressBook, isAlone: Bool) { (self.book, self.isAlone) = (book, isAlone) }

  /// Returns false if the event is of no concern.
  mutating func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) -> Bool {
    switch event {
    case .configured(let options):
      if let settings = options.allocation?.settings {
        book.allocator.withEach { $0.setTakeover(after: settings.takesOverAfter) }
      }
      announceExpected(&outbox)
    case .grants(let hosts):
      let blocks: [IPv4Prefix] = hosts.flatMap(\.blocks)
      book.allocator.withhold(
        isAlone ? hosts.flatMap(\.subnets) : blocks, except: isAlone ? blocks : [])
    case .presence(let change) where !isAlone:
      book.allocator.withEach { $0.setPresence(change.table, at: now.time) }
    case .second:
      announceOwners(at: now, &outbox)
      announceExpected(&outbox)
      if !book.allocator.rings.isEmpty, owners?.contains(book.allocator.main.name) == true {
        obtainShare(at: now)
      } else if isReserveDue, book.allocator.main.isBorrower, book.allocator.founder != nil {
        isReserveDue = false
        obtainShare(at: now)
      }
    case .minute:
      isReserveDue = true
      distribute(subnetUsers, at: now)
    default: return false
    }
    return true
  }

  mutating func announceOwners(at now: MeshInstant, _ outbox: inout EventOutbox) {
    let current = Set<PeerName>(book.allocator.all.flatMap(\.rangeOwners))
    guard current != owners else { return }
    owners = current
    outbox.send(.presence(.rangeOwners(current)))
    distribute(subnetUsers, at: now)
  }

  private mutating func announceExpected(_ outbox: inout EventOutbox) {
    let current = Set<PeerName>(book.allocator.all.flatMap(\.expectedPeers))
    if current != expected { outbox.send(.presence(.expected(current, by: .addresses))) }
    expected = current
  }

  /// Asks for a part of the allocation range if this host owns none.
  ///
  /// The owners of all rings vote on new rings. A host that owned addresses only in a subnet's ring
  /// would lose its vote where that ring has ended, and both sides of a partition could win a vote.
  private func obtainShare(at now: MeshInstant) {
    guard !book.allocator.main.rangeOwners.contains(book.allocator.main.name) else { return }
    book.allocator.prefetchSpace(in: book.allocator.main.settings.defaultSubnet, at: now.time)
  }

  /// Obtains a subnet's ring from the peers. If `isNew`, creates the ring unless this host has it.
  func establish(_ ring: SubnetRingID, isNew: Bool, at now: MeshInstant) {
    let founder: PeerName? = isNew || isAlone ? book.allocator.founder : nil
    book.allocator.with(ring) {
      if let founder { $0.seed(for: founder, at: now.time) } else { $0.join(at: now.time) }
    }
    obtainShare(at: now)
  }

  /// Returns the subnets whose networks have ended.
  mutating func setUsers(_ users: [IPv4Prefix: SubnetUsers], at now: MeshInstant) -> Set<IPv4Prefix>
  {
    distribute(users.filter { subnetUsers[$0] != $1 }, at: now)
    return Set(exchange(&subnetUsers, with: users).keys).subtracting(users.keys)
  }

  private func distribute(_ subnets: [IPv4Prefix: SubnetUsers], at now: MeshInstant) {
    for (subnet, users) in subnets.sorted(by: { $0.key.address < $1.key.address }) {
      book.allocator.with(nil) {
        $0.distribute(subnet, among: users.hosts, hasReserves: users.isChosen, at: now.time)
      }
    }
  }
}
