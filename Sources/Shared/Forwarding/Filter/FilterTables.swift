// SPDX-License-Identifier: Apache-2.0

public import Inet

/// What a snapshot says of filters and frontends, with the connections that were admitted.
///
/// Its words are written by `FilterTableBuilder` in `Routing`. A pair is two numbers of 32 bits,
/// the first one above; a place is the index of a word.
///
/// - **The head**: the words of `Head`, then for each port the pair of places of its lists for
///   ingress and egress, and its container's MAC address; 0 for none.
/// - **A list**: the pair of its classifiers' number and the decision for what has no ends; the
///   place of each classifier. The first with a rule that matches decides. Lists share classifiers.
/// - **A classifier** (Lakshman and Stiliadis, SIGCOMM 1998), with places from its own start: the
///   pair of the numbers of address ranges and port ranges; the pair of the place of its part for
///   IPv6, and a set's length; for each range in order the pair of its beginning and the place of
///   the set of rules that match there, or 0 if none does; each rule's decision; the sets. A
///   decision is 0, or the number of the rule that refuses.
/// - **Its part for IPv6**: the set of rules whose addresses of IPv4 stand for those of IPv6, too;
///   the number of ranges of IPv6; for each in order two words of its beginning, and a set's place.
/// - **Targets**, a hash table with linear probing: a key, and 1 or the place of a frontend, a
///   server or a gateway.
/// - **A frontend**: the pair of its `Choice`, below its seconds of affinity from bit 8 on and
///   `restrictedFlag`, and its replicas' number; the pair of a stride and the sum of weights;
///   connections so far, which alone changes; for each replica the pair of the weights before it
///   and its address, and its MAC address above its port; for a hash or with that flag the pair of
///   the bits of an entry and the place of its table of Maglev, or 0 if it has none; with the flag
///   the number of ranges of addresses, and for each in order the pair of its beginning and 1 if
///   they are clients.
/// - **A server**: the pair of the network and the mask of the clients that it has a route to.
/// - **A gateway**: the number of its addresses, and each of them.
/// - **A table of Maglev**: `maglevLength` numbers of replicas, the first lowest in its word.
public struct FilterTables: BitwiseCopyable, Sendable {
  /// The places of the first words.
  public enum HeaderOffset: Int, Sendable {
    /// Another one for each change.
    case version
    /// Ports that are described.
    case portCount
    /// The place of the targets; 0 without frontends.
    case targets
    /// Their slots, less one.
    case targetMask
    /// The first half of the cluster's prefix; 0 without one.
    case prefixHigh
    /// Its second half.
    case prefixLow
    /// The first port.
    case ports
  }

  /// How a frontend chooses, as `Frontend.Algorithm`.
  public enum Algorithm: UInt64, Sendable {
    /// In turn.
    case roundRobin
    /// By chance.
    case random
    /// By the client's address and port.
    case connectionHash
    /// By its address.
    case clientHash
  }

  /// Entries of a table of Maglev: a prime, and the same for any number of replicas.
  public static var maglevLength: Int { 16_381 }
  /// Marks a frontend that is there for some clients only.
  @inlinable public static var restrictedFlag: Int { 1 << 31 }
  /// What ARP says of a frontend's address; no station has it.
  public static var frontendMAC: MACAddress { MACAddress(bits: 0x0277_6566_7453) }

  /// The DSCP by which a host's packet filter asks that answers come back through it; one for local
  /// use (RFC 2474, section 6).
  @inlinable public static var returnCodepoint: UInt8 { 59 }

  @usableFromInline let words: SharedWords
  /// What was admitted, also by earlier snapshots.
  public let connections: ConntrackTable

  /// Whether there is any frontend or return path.
  public var hasFrontends: Bool { words[HeaderOffset.targets.rawValue] != 0 }

  /// Nil if containers have no addresses of IPv6; then that belongs to no connection.
  public var prefix: ClusterPrefix? {
    let base = IPv6Address(
      high: words[HeaderOffset.prefixHigh.rawValue], low: words[HeaderOffset.prefixLow.rawValue])
    return base.high == 0 ? nil : ClusterPrefix(of: base)
  }

  /// Whether a port has rules.
  public func isFiltered(_ port: PortIndex) -> Bool { classifiers(of: port) != 0 }

  /// Whether a port has rules, and is known to be another station's.
  public func isBystander(_ port: PortIndex, of station: MACAddress) -> Bool {
    guard isFiltered(port) else { return false }
    let own = words[HeaderOffset.ports.rawValue &+ Int(port.number) &* 2 &+ 1]
    return own != 0 && own != station.bits
  }

  /// What connections of a port are stamped with when these rules admit them.
  public func stamp(of port: PortIndex) -> UInt64 {
    Self.stamp(of: port, version: words[HeaderOffset.version.rawValue])
  }

  /// The same for a version of the rules.
  @inline(__always)
  public static func stamp(of port: PortIndex, version: UInt64) -> UInt64 {
    (version &+ UInt64(port.number) &* 324_027) & ConntrackEntry.Flag.stamp
  }

  private func classifiers(of port: PortIndex) -> UInt64 {
    port.number < words[HeaderOffset.portCount.rawValue]
      ? words[HeaderOffset.ports.rawValue &+ Int(port.number) &* 2] : 0
  }

  private func pair(_ place: Int) -> (Int, Int) {
    let word = words[place]
    return (Int(word >> 32), Int(word & 0xFFFF_FFFF))
  }

  /// The place of the last of some pairs whose first number is `value` or less.
  private func search(_ value: Int, from start: Int, count: Int, stride: Int = 1) -> Int {
    var (place, count) = (start, count)
    while count > 1 {
      let middle = place &+ (count >> 1) &* stride
      place = pair(middle).0 <= value ? middle : place
      count &-= count >> 1
    }
    return place
  }

  // MARK: Rules

  /// The place of the set for a value among a classifier's ranges; 0 if no rule matches it.
  ///
  /// What lies below or above all that its rules name takes no search, as at many of a chain.
  @inline(__always)
  private func set(for value: Int, from start: Int, count: Int) -> Int {
    let last = pair(start &+ count &- 1)
    guard value < last.0 else { return last.1 }
    // The first range begins at 0, so there is a second.
    guard value >= pair(start &+ 1).0 else { return pair(start).1 }
    return pair(search(value, from: start &+ 1, count: count &- 2)).1
  }

  /// The number of the rule that refuses a connection which is opened in a direction; 0 if it is
  /// admitted.
  ///
  /// Without a key it is about a frame whose ends cannot be told.
  public func refusal(
    of key: ConnectionKey?, _ direction: FlowDirection, at port: PortIndex
  ) -> UInt16 {
    let list = list(of: port, direction)
    guard list != 0 else { return 0 }
    let (count, other) = pair(list)
    guard let key else { return UInt16(truncatingIfNeeded: other) }
    if key.isIPv6 { return refusal(ofIPv6: key, with: nil, direction, at: port) }
    let opened = key.transport == 1 ? 0 : (direction == .egress ? key.remote : key.local).port
    let (address, service) = (Int(key.remote.address.bits), Int(key.transport) << 16 | Int(opened))
    for link in 0..<count {
      let start = pair(list &+ 1 &+ link).1
      let (addressCount, portCount) = pair(start)
      let ports = start &+ 2 &+ addressCount
      let byAddress = set(for: address, from: start &+ 2, count: addressCount)
      guard byAddress != 0 else { continue }
      let byPort = set(for: service, from: ports, count: portCount)
      guard byPort != 0 else { continue }
      for index in 0..<pair(start &+ 1).1 {
        let both = words[start &+ byAddress &+ index] & words[start &+ byPort &+ index]
        guard both != 0 else { continue }
        let rule = index &* 64 &+ both.trailingZeroBitCount
        return UInt16(truncatingIfNeeded: words[ports &+ portCount &+ rule])
      }
    }
    return 0
  }

  @inline(__always)
  private func list(of port: PortIndex, _ direction: FlowDirection) -> Int {
    Int(classifiers(of: port) >> (direction == .ingress ? 32 : 0) & 0xFFFF_FFFF)
  }

  /// The same for IPv6; `peer` is the address of the other end, which else the key has to tell.
  @inline(never)
  public func refusal(
    ofIPv6 key: ConnectionKey, with peer: IPv6Address?, _ direction: FlowDirection,
    at port: PortIndex
  ) -> UInt16 {
    let list: Int = list(of: port, direction)
    guard list != 0 else { return 0 }
    let (count, other): (Int, Int) = pair(list)
    guard let prefix, let peer = peer ?? connections.expand(key.remote.address, prefix) else {
      return UInt16(truncatingIfNeeded: other)
    }
    let hasPorts: Bool = key.transport <= IPv6Transport.sctp
    let opened: UInt16 = hasPorts ? (direction == .egress ? key.remote : key.local).port : 0
    let service: Int = Int(key.protocolNumber) << 16 | Int(opened)
    for link in 0..<count {
      let start: Int = pair(list &+ 1 &+ link).1
      let ((addressCount, portCount), (part, length)) = (pair(start), pair(start &+ 1))
      let ports: Int = start &+ 2 &+ addressCount
      let byPort: Int = set(for: service, from: ports, count: portCount)
      guard byPort != 0 else { continue }
      var byShort: Int = 0
      if let short: IPv4Address = prefix.embedded(in: peer) {
        byShort = set(for: Int(short.bits), from: start &+ 2, count: addressCount)
      }
      let byAddress: Int = set(for: peer, at: start &+ part &+ length)
      for index in 0..<length {
        var rules: UInt64 = byAddress == 0 ? 0 : words[start &+ byAddress &+ index]
        if byShort != 0 {
          rules |= words[start &+ byShort &+ index] & words[start &+ part &+ index]
        }
        rules &= words[start &+ byPort &+ index]
        guard rules != 0 else { continue }
        let rule: Int = index &* 64 &+ rules.trailingZeroBitCount
        return UInt16(truncatingIfNeeded: words[ports &+ portCount &+ rule])
      }
    }
    return 0
  }

  /// The place of the set for an address among the ranges whose number is at `start`.
  private func set(for address: IPv6Address, at start: Int) -> Int {
    var (place, count): (Int, Int) = (start &+ 1, pair(start).1)
    while count > 1 {
      let middle: Int = place &+ (count >> 1) &* 3
      let high: UInt64 = words[middle]
      if high < address.high || high == address.high && words[middle &+ 1] <= address.low {
        place = middle
      }
      count &-= count >> 1
    }
    return pair(place &+ 2).1
  }

  // MARK: Frontends

  /// The key of a target; with port and protocol 0, of an address that ARP is answered for.
  public static func key(of target: SocketAddress, transport: UInt8) -> UInt64 {
    UInt64(target.address.bits) << 32 | UInt64(target.port) << 16 | UInt64(transport) << 8 | 1
  }

  /// Where the search for such a key begins, before the mask.
  public static func home(of key: UInt64) -> Int {
    Int(ConnectionKey(addresses: key, ports: 0).hash(seed: 0) >> 32)
  }

  /// The place of the frontend at an address; 1 for a replica, and 0 for anybody else.
  public func target(_ address: SocketAddress, transport: UInt8) -> Int {
    place(of: Self.key(of: address, transport: transport))
  }

  /// The same for a client, to which a frontend that is for others only is nobody.
  public func target(of key: ConnectionKey) -> Int {
    let place = target(key.remote, transport: key.transport)
    guard place > 1, pair(place).0 & Self.restrictedFlag != 0 else { return place }
    let list = place &+ 4 &+ pair(place).1 &* 2
    let range = search(Int(key.local.address.bits), from: list &+ 1, count: pair(list).1)
    return pair(range).1 == 0 ? 0 : place
  }

  @inline(__always)
  private func place(of key: UInt64) -> Int {
    let (start, mask) = (
      pair(HeaderOffset.targets.rawValue).1, pair(HeaderOffset.targetMask.rawValue).1
    )
    guard start != 0 else { return 0 }
    var slot = Self.home(of: key) & mask
    while words[start &+ slot &* 2] != key, words[start &+ slot &* 2] != 0 {
      slot = (slot &+ 1) & mask
    }
    return pair(start &+ slot &* 2 &+ 1).1
  }

  private func replica(at place: Int) -> (address: SocketAddress, mac: MACAddress) {
    let (address, last) = (UInt32(truncatingIfNeeded: words[place]), words[place &+ 1])
    let port = UInt16(truncatingIfNeeded: last)
    return (SocketAddress(IPv4Address(bits: address), port: port), MACAddress(bits: last >> 16))
  }

  /// Who gets a new connection to a frontend; nil if nobody does.
  public func replica(
    of frontend: Int, for key: ConnectionKey
  ) -> (address: SocketAddress, mac: MACAddress)? {
    let ((number, count), (stride, total)) = (pair(frontend), pair(frontend &+ 1))
    guard total > 0 else { return nil }
    let (choice, first) = (UInt64(number & 0xFF), frontend &+ 3)
    guard choice >= Algorithm.connectionHash.rawValue else {
      let turn = words.add(1, at: frontend &+ 2)
      let point =
        choice == Algorithm.random.rawValue
        ? key.hash(seed: connections.seed ^ turn) >> 8 : turn % UInt64(total) &* UInt64(stride)
      return replica(at: search(Int(point % UInt64(total)), from: first, count: count, stride: 2))
    }
    let ports = choice == Algorithm.clientHash.rawValue ? 0 : key.ports
    let hash = ConnectionKey(addresses: key.addresses >> 32, ports: ports).hash(seed: 0)
    let (width, table) = pair(first &+ count &* 2)
    guard table != 0 else {
      return replica(at: search(Int(hash >> 32) % total, from: first, count: count, stride: 2))
    }
    let bit = Int(hash >> 32) % Self.maglevLength &* width
    let entry = words[table &+ bit >> 6] &>> UInt64(bit & 63) & (1 &<< UInt64(width) &- 1)
    return replica(at: first &+ Int(entry) &* 2)
  }

  /// How long after its last new connection a client keeps its replica; 0 without affinity.
  public func affinitySeconds(of frontend: Int) -> Int {
    (pair(frontend).0 & ~Self.restrictedFlag) >> 8
  }

  /// The MAC address of one of a frontend's replicas; nil if it is none, or has no weight although
  /// the connection `isNew`.
  public func station(
    of address: SocketAddress, behind frontend: Int, isNew: Bool = false
  ) -> MACAddress? {
    let count = pair(frontend).1
    for index in 0..<count {
      let place = frontend &+ 3 &+ index &* 2
      let one = replica(at: place)
      guard one.address == address else { continue }
      let end = index &+ 1 < count ? pair(place &+ 2).0 : pair(frontend &+ 1).1
      return isNew && end == pair(place).0 ? nil : one.mac
    }
    return nil
  }

  /// Whether a station's connection leads where a new one might.
  public func isCurrent(_ connection: ConntrackEntry) -> Bool {
    let (asked, reached) = (connection.key.remote, connection.translation.remote)
    let frontend = target(of: connection.key)
    guard frontend > 1 else { return asked == reached }
    guard let mac = station(of: reached, behind: frontend) else { return false }
    return mac == connection.receiver || asked == reached
  }

  // MARK: Return paths

  /// The key of a container's address at which connections get return paths.
  public static func key(ofServer address: IPv4Address) -> UInt64 {
    key(of: SocketAddress(address, port: 0), transport: 255)
  }

  /// The key of a host that passes connections on.
  public static func key(ofGateway mac: MACAddress) -> UInt64 { mac.bits << 16 | 2 }

  /// Whom a server is to see as the client of a connection that came through a gateway: the client
  /// if it has a route there, and else the gateway; nil if it gets no return path.
  public func visibleClient(of key: ConnectionKey, through gateway: MACAddress) -> IPv4Address? {
    let server = place(of: Self.key(ofServer: key.local.address))
    guard server != 0 else { return nil }
    let (network, mask) = pair(server)
    if Int(key.remote.address.bits) & mask == network { return key.remote.address }
    let list = place(of: Self.key(ofGateway: gateway))
    // Only these two can be given another port.
    guard list != 0, key.protocolNumber == 6 || key.protocolNumber == 17 else { return nil }
    for index in 0..<pair(list).1 {
      let address = pair(list &+ 1 &+ index).1
      if address & mask == network { return IPv4Address(bits: UInt32(truncatingIfNeeded: address)) }
    }
    return nil
  }
}
