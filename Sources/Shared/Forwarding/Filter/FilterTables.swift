// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A snapshot's compiled policies and service frontends, together with the connection table.
///
/// `FilterTableBuilder` in `Routing` writes the 64-bit words. Below, (a, b) is a word with two
/// 32-bit halves, a in the high half. Offsets are word indices.
///
/// - **Header**: the words of `HeaderOffset`. Then per port (ingress list offset, egress list
///   offset) and the container's MAC address; 0 for none.
/// - **List**: (classifier count, decision for packets without a flow tuple), then each
///   classifier's offset. The first matching rule decides. Lists share classifiers.
/// - **Classifier** (Lakshman and Stiliadis, SIGCOMM 1998), with offsets relative to its start:
///   (address range count, port range count); (IPv6 section offset, bitset length); per sorted
///   range (start, offset of its bitset of matching rules or 0); each rule's decision; the bitsets.
///   A decision is 0 to allow, or the ID of the deny rule.
/// - **IPv6 section**: the bitset of rules whose IPv4 addresses also apply to IPv6; the range
///   count; per sorted range a two-word start address and a bitset offset.
/// - **Resolved addresses**: per port the offset of its `ResolvedAddressTable`, or 0.
/// - **Targets**: a linear-probing hash table from a key to 1 (a replica) or to the offset of a
///   frontend, server or gateway.
/// - **Frontend**: (`Algorithm` | affinity seconds << 8 | `restrictedFlag`, replica count);
///   (stride, total weight); a connection counter, the only mutable word; per replica (preceding
///   weight, address) and MAC << 16 | port. If hashed or restricted: (bits per Maglev entry, Maglev
///   table offset or 0). If restricted: the client range count, then per sorted range (start, 1 if
///   allowed). A frontend at port 0 is restricted, and ends with a like list of its ports.
/// - **Server**: (network, mask) of the clients that it has a route to.
/// - **Gateway**: the address count, then the addresses.
/// - **Maglev table**: `maglevLength` replica indices, packed from the least significant bit.
public struct FilterTables: BitwiseCopyable, Sendable {
  /// The indices of the header words.
  public enum HeaderOffset: Int, Sendable {
    /// Changes with every update.
    case version
    /// The number of per-port entries.
    case portCount
    /// The offset of the hash table of service frontends and replicas, or 0 without frontends.
    case targets
    /// The slot count of the `targets` hash table minus one.
    case targetMask
    /// The high 64 bits of the cluster's IPv6 prefix, or 0 without one.
    case prefixHigh
    /// The low 64 bits of the cluster's IPv6 prefix.
    case prefixLow
    /// The offset of the per-port addresses resolved from DNS names in egress rules, or 0.
    case resolved
    /// The start of the per-port entries.
    case ports
  }

  /// The load-balancing algorithm. Mirrors `Frontend.Algorithm`.
  public enum Algorithm: UInt64, Sendable {
    case roundRobin
    case random
    /// Hashes the client's address and port.
    case connectionHash
    /// Hashes the client's address.
    case clientHash
  }

  /// The Maglev table size: a prime, independent of the replica count.
  public static var maglevLength: Int { 16_381 }
  /// Marks a frontend that serves only certain client addresses.
  @inlinable public static var restrictedFlag: Int { 1 << 31 }
  /// The virtual MAC address used in ARP replies for frontends.
  public static var frontendMAC: MACAddress { MACAddress(bits: 0x0277_6566_7453) }

  /// The local-use DSCP (RFC 2474, section 6) with which a host's firewall requests that replies
  /// return through that host.
  @inlinable public static var returnCodepoint: UInt8 { 59 }

  /// The compiled policies and frontends, starting with the `HeaderOffset` words.
  @usableFromInline let words: SharedAtomicWords
  /// The connection table, which is shared across snapshots.
  public internal(set) var connections: ConntrackTable

  /// Returns the tables with one worker's own counters. Only that worker may use the result.
  public func forWorker(_ index: Int) -> FilterTables {
    var tables: FilterTables = self
    tables.connections.shard = ConntrackShard(number: index &+ 1)
    return tables
  }

  /// Whether there is any frontend or return path.
  public var hasFrontends: Bool { words[HeaderOffset.targets.rawValue] != 0 }

  /// The IPv6 prefix of containers. If nil, IPv6 is not tracked.
  public var prefix: ContainerIPv6Prefix? {
    let base = IPv6Address(
      high: words[HeaderOffset.prefixHigh.rawValue], low: words[HeaderOffset.prefixLow.rawValue])
    return base.high == 0 ? nil : ContainerIPv6Prefix(of: base)
  }

  /// Whether a port has rules.
  public func isFiltered(_ port: PortIndex) -> Bool { classifiers(of: port) != 0 }

  /// Returns whether a port has rules and belongs to a container with a different MAC address.
  public func belongsToOtherMAC(_ port: PortIndex, of station: MACAddress) -> Bool {
    guard isFiltered(port) else { return false }
    let own = words[HeaderOffset.ports.rawValue &+ Int(port.number) &* 2 &+ 1]
    return own != 0 && own != station.bits
  }

  /// Returns the stamp that marks a port's connections as allowed by this policy version.
  public func stamp(of port: PortIndex) -> UInt64 {
    Self.stamp(of: port, version: words[HeaderOffset.version.rawValue])
  }

  /// Returns a port's connection stamp for a given policy version.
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

  /// Binary search for the last word whose high half is at most `value`. Returns its offset.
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

  /// Returns the offset of the rule bitset for `value`, or 0 if no rule matches.
  ///
  /// Values in the first or last range skip the search, which is common with long classifier lists.
  @inline(__always)
  private func set(for value: Int, from start: Int, count: Int) -> Int {
    let last = pair(start &+ count &- 1)
    guard value < last.0 else { return last.1 }
    // The first range begins at 0, so there is a second.
    guard value >= pair(start &+ 1).0 else { return pair(start).1 }
    return pair(search(value, from: start &+ 1, count: count &- 2)).1
  }

  /// Evaluates the policy for a connection opened in `direction`. Returns the denying rule's ID, or
  /// 0 if allowed.
  ///
  /// `key` is nil for a packet without a flow tuple.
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
        let decision = UInt16(truncatingIfNeeded: words[ports &+ portCount &+ rule])
        guard decision != 0, direction == .egress else { return decision }
        let peer = UnderlayAddress(key.remote.address)
        return isResolved(peer, service: service, at: port) ? 0 : decision
      }
    }
    return 0
  }

  /// Whether a DNS response has allowed a destination for a port that has rules.
  @inline(never)
  private func isResolved(_ peer: UnderlayAddress, service: Int, at port: PortIndex) -> Bool {
    let directory: Int = pair(HeaderOffset.resolved.rawValue).1
    let start: Int = directory == 0 ? 0 : pair(directory &+ Int(port.number)).1
    return start != 0
      && ResolvedAddressTable(words, at: start, seed: connections.seed)
        .allows(peer.mapped, service: UInt64(truncatingIfNeeded: service))
  }

  @inline(__always)
  private func list(of port: PortIndex, _ direction: FlowDirection) -> Int {
    Int(classifiers(of: port) >> (direction == .ingress ? 32 : 0) & 0xFFFF_FFFF)
  }

  /// Evaluates the policy for an IPv6 connection. If `peer` is nil, the remote address is expanded
  /// from the key.
  @inline(never)
  public func refusal(
    ofIPv6 key: ConnectionKey, with peer: IPv6Address?, _ direction: FlowDirection,
    at port: PortIndex
  ) -> UInt16 {
    let list: Int = list(of: port, direction)
    guard list != 0 else { return 0 }
    let (count, other): (Int, Int) = pair(list)
    guard let prefix, var peer = peer ?? connections.expand(key.remote.address, prefix) else {
      return UInt16(truncatingIfNeeded: other)
    }
    var short: IPv4Address? = prefix.embedded(in: peer)
    // Hosts forward external clients, whose addresses prove nothing, only into the cluster prefix.
    if short == nil, key.local.address.bits >= ConntrackTable.aliasBase,
      let owner: IPv4Address = OnLinkIPv6.owner(of: peer)
    {
      short = owner
      if peer.isUnicast { peer = prefix.address(of: owner) }
    }
    let hasPorts: Bool = key.transport <= IPv6ConntrackProtocol.sctp
    let opened: UInt16 = hasPorts ? (direction == .egress ? key.remote : key.local).port : 0
    let service: Int = Int(key.protocolNumber) << 16 | Int(opened)
    for link in 0..<count {
      let start: Int = pair(list &+ 1 &+ link).1
      let ((addressCount, portCount), (part, length)) = (pair(start), pair(start &+ 1))
      let ports: Int = start &+ 2 &+ addressCount
      let byPort: Int = set(for: service, from: ports, count: portCount)
      guard byPort != 0 else { continue }
      var byShort: Int = 0
      if let short {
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
        let decision = UInt16(truncatingIfNeeded: words[ports &+ portCount &+ rule])
        guard decision != 0, direction == .egress, peer.high != 0 else { return decision }
        return isResolved(UnderlayAddress(peer), service: service, at: port) ? 0 : decision
      }
    }
    return 0
  }

  /// Returns the offset of the rule bitset for an IPv6 address. `start` is the offset of the range
  /// count.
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

  /// Returns the target table key. Port and protocol 0 denote an address for which ARP is answered.
  public static func key(of target: SocketAddress, transport: UInt8) -> UInt64 {
    UInt64(target.address.bits) << 32 | UInt64(target.port) << 16 | UInt64(transport) << 8 | 1
  }

  /// Returns a key's unmasked initial slot in the target table.
  public static func home(of key: UInt64) -> Int {
    Int(ConnectionKey(addresses: key, ports: 0).hash(seed: 0) >> 32)
  }

  /// Returns the offset of the frontend at an address, 1 for a replica, or 0 otherwise.
  public func target(_ address: SocketAddress, transport: UInt8) -> Int {
    place(of: Self.key(of: address, transport: transport))
  }

  /// Looks up a connection's destination, ignoring frontends that exclude its client.
  ///
  /// Ranges of ports exist only at addresses that resolve to `frontendMAC`, so other frames need no
  /// second lookup.
  public func target(of key: ConnectionKey, sentTo receiver: MACAddress = .zero) -> Int {
    var place = target(key.remote, transport: key.transport)
    if place == 0, receiver == Self.frontendMAC { place = rangeFrontend(of: key) }
    guard place > 1, pair(place).0 & Self.restrictedFlag != 0 else { return place }
    return isListed(Int(key.local.address.bits), in: clientList(of: place)) ? place : 0
  }

  /// Looks up the destination of an existing connection.
  public func frontend(of connection: ConntrackEntry) -> Int {
    let isBalanced: Bool = connection.key.remote != connection.translation.remote
    return target(of: connection.key, sentTo: isBalanced ? Self.frontendMAC : .zero)
  }

  /// An echo request counts as TCP port 0.
  @inline(never)
  private func rangeFrontend(of key: ConnectionKey) -> Int {
    let isEcho: Bool =
      (key.transport == 1 || key.transport == IPv6ConntrackProtocol.icmp) && key.ports >> 32 != 0
    let transport: UInt8 = !isEcho ? key.transport : key.isIPv6 ? IPv6ConntrackProtocol.tcp : 6
    guard isEcho || key.hasTranslatablePorts else { return 0 }
    let place: Int = target(SocketAddress(key.remote.address, port: 0), transport: transport)
    guard place > 1 else { return 0 }
    let ports: Int = clientList(of: place) &+ 1 &+ pair(clientList(of: place)).1
    return isListed(isEcho ? 0 : Int(key.remote.port), in: ports) ? place : 0
  }

  private func clientList(of frontend: Int) -> Int { frontend &+ 4 &+ pair(frontend).1 &* 2 }

  private func isListed(_ value: Int, in list: Int) -> Bool {
    pair(search(value, from: list &+ 1, count: pair(list).1)).1 != 0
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

  /// Advances a frontend's round-robin position.
  ///
  /// Workers share the position for the first 1,024 connections, so that even a few are spread
  /// evenly. After that, each worker cycles through the replicas by itself.
  private func nextTurn(of frontend: Int) -> UInt64 {
    let (place, owner): (Int, UInt64) = (
      connections.shard.turn(of: frontend), UInt64(frontend) << 32
    )
    var turn: UInt64 = (connections.words[place] ^ owner) &+ 1
    if turn <= 1024 || turn >> 32 != 0 { turn = words.add(1, at: frontend &+ 2) & 0xFFFF_FFFF }
    connections.words[place] = owner | turn
    return turn
  }

  /// Selects the replica for a new connection. Returns nil if none is available.
  public func replica(
    of frontend: Int, for key: ConnectionKey
  ) -> (address: SocketAddress, mac: MACAddress)? {
    let ((number, count), (stride, total)) = (pair(frontend), pair(frontend &+ 1))
    guard total > 0 else { return nil }
    let (choice, first) = (UInt64(number & 0xFF), frontend &+ 3)
    guard choice >= Algorithm.connectionHash.rawValue else {
      let turn = nextTurn(of: frontend)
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

  /// Returns the affinity timeout, measured from a client's last new connection. 0 means no
  /// affinity.
  public func affinitySeconds(of frontend: Int) -> Int {
    (pair(frontend).0 & ~Self.restrictedFlag) >> 8
  }

  /// Returns a replica's MAC address. Nil if it is not a replica of the frontend, or if `isNew` and
  /// its weight is 0.
  public func station(
    of address: SocketAddress, behind frontend: Int, isNew: Bool = false
  ) -> MACAddress? {
    let count = pair(frontend).1
    for index in 0..<count {
      let place = frontend &+ 3 &+ index &* 2
      let one = replica(at: place)
      guard one.address == address || one.address == SocketAddress(address.address, port: 0) else {
        continue
      }
      let end = index &+ 1 < count ? pair(place &+ 2).0 : pair(frontend &+ 1).1
      return isNew && end == pair(place).0 ? nil : one.mac
    }
    return nil
  }

  /// Returns whether a connection's translation is still valid under the current frontends.
  public func isCurrent(_ connection: ConntrackEntry) -> Bool {
    let (asked, reached) = (connection.key.remote, connection.translation.remote)
    let frontend: Int = self.frontend(of: connection)
    guard frontend > 1 else { return asked == reached }
    guard let mac = station(of: reached, behind: frontend) else { return false }
    return mac == connection.receiver || asked == reached
  }

  // MARK: Return paths

  /// The target key for a container address whose inbound connections get return paths.
  public static func key(ofServer address: IPv4Address) -> UInt64 {
    key(of: SocketAddress(address, port: 0), transport: 255)
  }

  /// The target key for a host that forwards external connections.
  public static func key(ofGateway mac: MACAddress) -> UInt64 { mac.bits << 16 | 2 }

  /// Returns whether a MAC address belongs to a host that forwards external connections.
  public func isGateway(_ mac: MACAddress) -> Bool { place(of: Self.key(ofGateway: mac)) != 0 }

  /// Returns the source address that a server sees for a connection through a gateway: the client's
  /// if the server has a route to it, otherwise the gateway's. Nil if no return path applies.
  public func visibleClient(of key: ConnectionKey, through gateway: MACAddress) -> IPv4Address? {
    let server = place(of: Self.key(ofServer: key.local.address))
    guard server != 0 else { return nil }
    // The record has the visible clients, the server's subnet, and a list of its other addresses.
    var (network, mask) = pair(server)
    for index in 0..<pair(server &+ 2).1
    where pair(server &+ 3 &+ index).1 == Int(key.remote.address.bits) {
      (network, mask) = pair(server &+ 1)
    }
    if Int(key.remote.address.bits) & mask == network { return key.remote.address }
    let list = place(of: Self.key(ofGateway: gateway))
    guard list != 0 else { return nil }
    for index in 0..<pair(list).1 {
      let address = pair(list &+ 1 &+ index).1
      if address & mask == network { return IPv4Address(bits: UInt32(truncatingIfNeeded: address)) }
    }
    return nil
  }
}
