// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Wire

/// Connection tracking for one direction of one port: evaluates policies and creates table entries.
///
/// The kernel fast path (`bpf/connections.h`) forwards only packets that have an entry or need
/// none.
struct Conntrack: BitwiseCopyable {
  typealias Flag = ConntrackEntry.Flag
  typealias Mark = ConntrackEntry.Mark

  enum Decision: BitwiseCopyable {
    /// Forward unchanged, without an entry.
    case untracked
    /// Forward, applying the entry's translation.
    case admitted(ConntrackEntry)
    /// Drop with this verdict.
    case ended(Verdict)
  }

  /// The source and destination MAC addresses of a frame.
  struct MACPair: BitwiseCopyable {
    let sender: MACAddress
    let receiver: MACAddress
    /// Whether the sender is a gateway that requests replies to be routed back through it.
    let asksReturn: Bool
  }

  let tables: FilterTables
  let port: PortIndex
  /// Whether the container at `port` sends or receives the packet being tracked.
  let direction: FlowDirection

  /// The number of source ports that NAT tries before giving up.
  private static var portTryCount: UInt64 { 16 }

  private static var synOrReset: UInt8 { 2 | 4 }

  var connections: ConntrackTable { tables.connections }

  func key(
    from source: SocketAddress, to destination: SocketAddress, _ transport: UInt8
  ) -> ConnectionKey {
    direction == .egress
      ? ConnectionKey(local: source, remote: destination, transport: transport)
      : ConnectionKey(local: destination, remote: source, transport: transport)
  }

  /// Returns the quota accounts to charge for a new connection, or nil if they are exhausted.
  func holder(of key: ConnectionKey) -> ConntrackQuotas.ChargedAccounts? {
    let holder: ConntrackQuotas.ChargedAccounts =
      direction == .egress
      ? .init(openedAt: port)
      : .init(
        acceptedAt: port, from: key.isIPv6 ? opener(of: key) : key.remote.address,
        seed: connections.seed)
    return connections.shares.hasRoom(for: holder) ? holder : nil
  }

  /// Looks up or creates the connection of a unicast packet.
  func decide(_ ends: FlowTuple, _ hop: MACPair) -> Decision {
    let key = key(from: ends.source, to: ends.destination, ends.transport)
    let isRunning = ends.isTCP && !ends.isOpening
    guard var known = connections.find(key, direction, from: hop.sender) else {
      // A mid-stream packet may predate the frontend at its address, and is then not load-balanced.
      return open(key, hop, isBalanced: !isRunning || hop.receiver == FilterTables.frontendMAC)
    }
    if direction == .ingress, !isRunning, hasMoved(known, to: hop) {
      guard isSecondGateway(hop.sender, for: known) else { return open(key, hop, insteadOf: known) }
      return open(key, MACPair(sender: hop.sender, receiver: hop.receiver, asksReturn: true))
    }
    if known.hasReturnPath, isRunning, ends.tcpFlags & Self.synOrReset == 0 {
      known = repairReturnPath(of: known, hop)
    }
    let stamp = tables.stamp(of: port)
    if known.flags & Flag.stamp == stamp, !ends.isOpening { return .admitted(known) }

    if known.marks & Mark.aborted != 0 { return abort(known, ends, hop) }
    let (real, opening) = origin(of: known)
    let marks = known.marks | (connections.partner(of: known)?.marks ?? Mark.closed)
    let isNew = ends.isOpening && (opening != direction || marks & (Mark.closed | Mark.reset) != 0)
    let mayMove = !isRunning && direction == .egress && opening == .egress
    if isNew || mayMove && !tables.isCurrent(known) { return open(key, hop, insteadOf: known) }
    if mayMove, ends.isOpening, needsOtherReplica(known, marks) {
      return open(key, hop, insteadOf: known)
    }
    let rule = known.has(Flag.hairpin) ? 0 : tables.refusal(of: real, opening, at: port)
    if rule != 0, !isRunning, marks & Mark.answered != Mark.answered {
      return open(key, hop, insteadOf: known)
    }
    connections.stamp(known, rule == 0 ? stamp : stamp &- 1)
    if rule == 0 { return .admitted(followReplica(of: known, hop)) }
    // Keep the entry, or the other end's next packet would look like a new connection. Non-TCP
    // entries are left to expire, since no SYN marks a new connection.
    if isRunning { connections.mark(known.slot, Mark.seen) }
    return refuse(real, opening, by: rule)
  }

  /// Returns whether a connection's replica has weight 0 and has not answered. The replicas of an
  /// unreachable host have weight 0 while another replica is available.
  ///
  /// The client's ACK is not required, because a retransmitted SYN can cross the replica's SYN-ACK.
  @inline(never)
  private func needsOtherReplica(_ known: ConntrackEntry, _ marks: UInt64) -> Bool {
    let frontend: Int = tables.frontend(of: known)
    let answeredByReplica: UInt64 = Mark.answered & Mark.of(tcpFlags: 0x10, .ingress)
    guard frontend > 1, marks & answeredByReplica == 0 else { return false }
    return tables.station(of: known.translation.remote, behind: frontend, isNew: true) == nil
  }

  /// Handles a client's segment on a connection to a lost replica. Only a reset is still forwarded.
  @inline(never)
  private func abort(_ known: ConntrackEntry, _ ends: FlowTuple, _ hop: MACPair) -> Decision {
    if ends.isOpening { return open(known.key, hop, insteadOf: known) }
    if ends.tcpFlags & 4 != 0, admits(known) { return .admitted(known) }
    connections.mark(known.slot, Mark.seen | Mark.reset)
    return .ended(.drop(.noReplica))
  }

  /// Updates a translated outbound connection whose remote address has a new MAC address. The new
  /// owner of the address then continues or resets the connection.
  private func followReplica(of known: ConntrackEntry, _ hop: MACPair) -> ConntrackEntry {
    guard direction == .egress, known.has(Flag.translated), known.has(Flag.openedHere) else {
      return known
    }
    let (frontend, remote): (Int, SocketAddress) = (
      tables.frontend(of: known), known.translation.remote
    )
    let current: MACAddress? =
      frontend > 1
      ? tables.station(of: remote, behind: frontend)
      : remote == known.key.remote ? hop.receiver : nil
    guard let current, current != known.receiver else { return known }
    return connections.redirect(known, to: current)
  }

  /// Returns whether the current policy still allows an existing connection.
  func admits(_ known: ConntrackEntry) -> Bool {
    let (real, opening) = origin(of: known)
    return known.has(Flag.hairpin) || tables.refusal(of: real, opening, at: port) == 0
  }

  /// Returns the inputs for policy evaluation: the key with the real remote address, and the
  /// opening direction.
  private func origin(of known: ConntrackEntry) -> (ConnectionKey, FlowDirection) {
    (
      direction == .egress ? known.translation : known.key,
      known.has(Flag.openedHere) ? .egress : .ingress
    )
  }

  func refuse(_ key: ConnectionKey, _ opening: FlowDirection, by rule: UInt16) -> Decision {
    connections.countDenial(by: rule, of: opening == .egress ? key : key.reversed)
    return .ended(.refuse(by: rule))
  }

  /// Applies load balancing and policy to the first packet seen of a connection.
  private func open(
    _ key: ConnectionKey, _ hop: MACPair, insteadOf old: ConntrackEntry? = nil,
    isBalanced: Bool = true
  ) -> Decision {
    var target = direction == .egress ? tables.target(of: key, sentTo: hop.receiver) : 0
    if !isBalanced { target = min(target, 1) }
    var (real, receiver, keepsPort) = (key, hop.receiver, false)
    if target > 1, let replica = replica(of: target, for: key) {
      keepsPort = replica.address.port == 0
      let remote: SocketAddress =
        keepsPort ? SocketAddress(replica.address.address, port: key.remote.port) : replica.address
      real = ConnectionKey(local: key.local, remote: remote, transport: key.transport)
      receiver = replica.mac
    } else if target > 1 || receiver == FilterTables.frontendMAC {
      return .ended(.drop(.noReplica))
    }
    let isHairpin = target > 1 && real.remote.address == key.local.address
    let rule = isHairpin ? 0 : tables.refusal(of: real, direction, at: port)
    guard rule == 0 else { return refuse(real, direction, by: rule) }
    if let old { connections.remove(old) }
    if hop.asksReturn, let client = tables.visibleClient(of: key, through: hop.sender) {
      guard let entered = enter(key, from: client, returningBy: hop.sender) else {
        return .ended(.drop(.connectionTableFull))
      }
      return .admitted(entered)
    }
    // Direct connections to a replica are tracked too, because their replies look like a service's.
    let isNeeded = target > 1 || tables.isFiltered(port)
    guard isNeeded || target == 1 || connections.find(key, .ingress) != nil else {
      return .untracked
    }
    // Direct connections to a range of ports are untracked, so TCP must avoid their source ports.
    let avoidsEphemeral: Bool = keepsPort && key.protocolNumber == 6
    if let entered = enter(
      key, to: real.remote, at: receiver, isHairpin: isHairpin,
      avoidsEphemeralPorts: avoidsEphemeral)
    {
      return .admitted(entered)
    }
    return isNeeded ? .ended(.drop(.connectionTableFull)) : .untracked
  }

  /// Inserts a connection's entries. Returns nil if the table or quota is full.
  private func enter(
    _ key: ConnectionKey, to remote: SocketAddress, at receiver: MACAddress, isHairpin: Bool,
    avoidsEphemeralPorts: Bool
  ) -> ConntrackEntry? {
    guard let holder = holder(of: key) else { return nil }
    var flags = tables.stamp(of: port) | Flag.passes(.egress)
    if direction == .egress { flags |= Flag.openedHere }
    let conflictingEntry = direction == .egress ? connections.find(key, .ingress) : nil
    if remote == key.remote, conflictingEntry?.has(Flag.translated) != true {
      // Another worker has just inserted it.
      if let conflictingEntry { return conflictingEntry }
      flags |= Flag.passes(.ingress)
      return connections.insert(
        ConntrackEntry(key, as: key, flags: flags, receiver: receiver), for: holder)
    }
    flags |= Flag.translated | (isHairpin ? Flag.hairpin : 0)
    let address = isHairpin ? key.remote.address : key.local.address
    for turn in 0..<(key.hasTranslatablePorts ? Self.portTryCount : 1) {
      var own = turn == 0 ? key.local.port : UInt16(key.hash(seed: turn) >> 48) | 0x8000
      if avoidsEphemeralPorts, own >= 0x8000 { own = 1024 &+ (own & 0x7FFF) % (32_768 - 1024) }
      let translation = ConnectionKey(
        local: SocketAddress(address, port: own), remote: remote, transport: key.transport)
      let forth = ConntrackEntry(key, as: translation, flags: flags, receiver: receiver)
      guard connections.conflictingEntry(of: forth.inverse) == nil else { continue }
      guard let back = connections.insert(forth.inverse, for: holder) else { return nil }
      if let entered = connections.insert(forth, for: holder) { return entered }
      connections.remove(back)
      break
    }
    return nil
  }

  // MARK: Affinity

  /// Selects the replica for a new connection, honouring client affinity.
  private func replica(
    of frontend: Int, for key: ConnectionKey
  ) -> (address: SocketAddress, mac: MACAddress)? {
    let timeout = MACAddress(bits: UInt64(tables.affinitySeconds(of: frontend)))
    guard timeout.bits != 0 else { return tables.replica(of: frontend, for: key) }
    let client = SocketAddress(key.local.address, port: UInt16(key.transport))
    let asked = ConnectionKey(local: client, remote: key.remote, transport: ConnectionKey.affinity)
    var kept: (address: SocketAddress, mac: MACAddress)?
    if let known = connections.find(asked, .egress) {
      let address = known.translation.remote
      kept = tables.station(of: address, behind: frontend, isNew: true).map { (address, $0) }
      if kept != nil, known.receiver == timeout {
        connections.mark(known.slot, Mark.seen)
        return kept
      }
      connections.remove(known)
    }
    guard let chosen = kept ?? tables.replica(of: frontend, for: key) else { return nil }
    guard let holder = holder(of: key) else { return chosen }
    let reached = ConnectionKey(local: client, remote: chosen.address, transport: asked.transport)
    let flags = Flag.passes(.egress) | Flag.openedHere
    _ = connections.insert(
      ConntrackEntry(asked, as: reached, flags: flags, receiver: timeout), for: holder)
    return chosen
  }

  // MARK: Return paths

  /// Returns whether the client's packets now arrive by a different gateway than replies use.
  private func hasMoved(_ known: ConntrackEntry, to hop: MACPair) -> Bool {
    if known.hasReturnPath { return known.receiver != hop.sender }
    return hop.asksReturn && !known.has(Flag.openedHere)
      && tables.visibleClient(of: known.key, through: hop.sender) != nil
  }

  /// Returns whether a new connection from `sender` must coexist with `known`, because the client
  /// uses one source port towards two hosts.
  private func isSecondGateway(_ sender: MACAddress, for known: ConntrackEntry) -> Bool {
    guard known.hasReturnPath, known.key.hasTranslatablePorts, tables.isGateway(sender),
      tables.isGateway(known.receiver), let partner: ConntrackEntry = connections.partner(of: known)
    else { return false }
    let marks: UInt64 = known.marks | partner.marks
    return marks & Mark.reset == 0 && marks & Mark.closed != Mark.closed
  }

  /// Moves a return path to the gateway of a mid-stream TCP segment, in two cases:
  ///
  /// - The recorded gateway no longer exists, for example because its MAC address changed.
  /// - The entry has seen only a SYN, so the segment belongs to an older connection that needed no
  ///   return path. The retransmitted SYN then gets a separate entry.
  @inline(never)
  private func repairReturnPath(of known: ConntrackEntry, _ hop: MACPair) -> ConntrackEntry {
    let gateway: MACAddress = direction == .ingress ? hop.sender : hop.receiver
    guard gateway != known.receiver, direction == .ingress || known.marks & Mark.answered == 0,
      tables.isGateway(gateway), let partner: ConntrackEntry = connections.partner(of: known)
    else { return known }
    let isReplaced: Bool = direction == .ingress && !tables.isGateway(known.receiver)
    let isOlder: Bool =
      (known.marks | partner.marks) & Mark.answered == 0 && known.key == known.translation
    return isReplaced || isOlder ? connections.redirect(known, to: gateway) : known
  }

  /// Inserts a connection whose replies return through `gateway` and whose server sees `client` as
  /// the source. Returns the ingress entry, or nil if there is no space.
  private func enter(
    _ key: ConnectionKey, from client: IPv4Address, returningBy gateway: MACAddress
  ) -> ConntrackEntry? {
    guard let holder = holder(of: key) else { return nil }
    let flags = tables.stamp(of: port) | Flag.passes(.egress) | Flag.translated
    let keepsPort: Bool = client == key.remote.address || !key.hasTranslatablePorts
    for turn in 0..<(key.hasTranslatablePorts ? Self.portTryCount : 1) {
      // Stay below the gateway's ephemeral port range.
      let other = 1024 &+ UInt16(key.hash(seed: turn) >> 49) % (32_768 - 1024)
      let seen = ConnectionKey(
        local: key.local,
        remote: SocketAddress(client, port: keepsPort && turn == 0 ? key.remote.port : other),
        transport: key.transport)
      let answers = ConntrackEntry(seen, as: key, flags: flags, receiver: gateway)
      guard connections.conflictingEntry(of: answers) == nil else { continue }
      guard let back = connections.insert(answers, for: holder) else { return nil }
      if let entered = connections.insert(answers.inverse, for: holder) { return entered }
      connections.remove(back)
      break
    }
    return nil
  }
}
