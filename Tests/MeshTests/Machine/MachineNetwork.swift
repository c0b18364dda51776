// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import Sealing
import TestSupport
import Testing

/// A deterministic simulation of mesh state machines in virtual time.
///
/// Host `n` has the address 10.0.0.n and the name 02:00:00:00:00:n. Sessions deliver bytes in
/// order, in chunks of random size. Datagrams arrive unless the path is cut.
struct MachineNetwork {
  /// A state machine with its simulated sessions and data plane.
  ///
  /// A class, because unoptimised code would copy the state machine at each lookup. Copies of a
  /// network therefore share their hosts.
  final class Host {
    var options: MeshStateMachine.Options
    var machine: MeshStateMachine
    /// The other end of each open session.
    var sessions: [SessionIdentifier: (host: UInt8, link: SessionIdentifier)] = [:]
    var notes: [MeshLogMessage] = []
    var outcomes: [AuthenticationOutcome] = []
    var forgotten: [PeerName] = []
    /// Forwarding states and when the data plane applies each, oldest first.
    var readings: [(at: MeshInstant, forwarding: MeshForwardingState)] = []
    /// When the data plane has installed all pending keys.
    var keysReadAt = MeshInstant(nanoseconds: 0)
    var dials: [(at: MeshInstant, address: UnderlaySocketAddress)] = []
    /// Incremented at each stop, to discard events for an earlier process.
    var incarnation = 0
    var isUp = true

    init(options: MeshStateMachine.Options, machine: MeshStateMachine) {
      self.options = options
      self.machine = machine
    }
  }

  private enum Event {
    case input(host: UInt8, incarnation: Int, MeshInput)
    case dial(host: UInt8, incarnation: Int, SessionIdentifier, UnderlaySocketAddress)
  }

  static let latency = Duration.milliseconds(1)
  static let timeout = Duration.seconds(5)

  private(set) var now = MeshInstant(nanoseconds: 1_000_000_000)
  private(set) var hosts: [UInt8: Host] = [:]
  /// The keys of `hosts`, in ascending order.
  private var numbers: [UInt8] = []
  private var events: [(at: MeshInstant, event: Event)] = []
  private var random: SeededGenerator
  private var cuts: Set<[UInt8]> = []
  /// Hosts that receive no datagrams.
  var deafHosts: Set<UInt8> = []
  var blockedOverlays: Set<OverlayKind> = []
  var dropsProbe: (OverlayProbe) -> Bool = { _ in false }
  /// Whether a datagram from this host arrives with CE, whatever it was sent with.
  var marksProbe: (UInt8, OverlayProbe) -> Bool = { _, _ in false }
  /// The probes and echoes of surveys that each host has sent, about ports and GSO, and about ECN.
  var surveyCounts: [UInt8: Int] = [:]
  var ecnSurveyCounts: [UInt8: Int] = [:]
  /// If set, carries the sleeve datagrams, and VXLAN is lost.
  var internet: SimulatedInternet?
  /// The outside address of each accepted session's dialler.
  private var translations: [SessionIdentifier: UnderlayAddress] = [:]
  private var acceptedCount: UInt64 = 1 << 63
  /// The delay before the data plane applies a forwarding change.
  var keyDelay = Duration.zero
  /// How late timers fire, as on hosts that are short of processor time.
  var timerDelay = Duration.zero
  /// Probes that the receiver had no key for.
  private(set) var unopenedCount = 0

  /// The lines of `internet`.
  var lines: SimulatedLines
  /// The pairs of hosts, lowest first, between which `internet` drops all datagrams.
  var datagramCuts: Set<[UInt8]> = []

  init(seed: UInt64) { (random, lines) = (SeededGenerator(seed: seed), SimulatedLines(seed: seed)) }

  // MARK: Hosts

  static func name(_ number: UInt8) -> PeerName {
    PeerName(bits: 0x0200_0000_0000 + UInt64(number))
  }

  static func address(_ number: UInt8, port: UInt16 = 6783) -> UnderlaySocketAddress {
    UnderlaySocketAddress(UnderlayAddress(bits: 0x0A00_0000 + UInt32(number)), port: port)
  }

  static func target(_ number: UInt8, hasPort: Bool = false) -> ConfiguredDialTarget {
    let address = address(number)
    return ConfiguredDialTarget(
      text: hasPort ? address.description : address.address.description, addresses: [address],
      hasPort: hasPort)
  }

  mutating func add(
    _ number: UInt8, password: String? = nil,
    _ configure: (inout MeshStateMachine.Options) -> Void = { _ in }
  ) {
    var options = MeshStateMachine.Options(
      name: Self.name(number), uid: random.next() | 1, nickname: "host\(number)")
    options.password = password.map { Password(Array($0.utf8)) }
    // Nothing is really encrypted, so CPU support is irrelevant.
    options.suites = [.aes256gcm, .chacha20poly1305, .secretbox]
    options.canUseESP = true
    configure(&options)
    hosts[number] = Host(options: options, machine: machine(options))
    numbers = hosts.keys.sorted()
  }

  /// Restarts a host with a new UID. With `isSilent`, peers do not see its sessions close.
  mutating func restart(
    _ number: UInt8, isSilent: Bool = false,
    _ configure: (inout MeshStateMachine.Options) -> Void = { _ in }
  ) {
    stop(number, isSilent: isSilent)
    guard let host = hosts[number] else { return }
    host.options.uid = random.next() | 1
    configure(&host.options)
    host.machine = machine(host.options)
    host.readings = []
    host.isUp = true
  }

  mutating func stop(_ number: UInt8, isSilent: Bool = false) {
    guard let host = hosts[number] else { return }
    if !isSilent {
      for link in host.sessions.keys.sorted(by: { $0.number < $1.number }) {
        tellOtherEnd(of: link, at: number)
      }
    }
    hosts[number]?.sessions = [:]
    hosts[number]?.incarnation += 1
    hosts[number]?.isUp = false
  }

  private mutating func machine(_ options: MeshStateMachine.Options) -> MeshStateMachine {
    MeshStateMachine(options, random: SeededGenerator(seed: random.next()))
  }

  // MARK: User actions

  mutating func connect(_ number: UInt8, to others: UInt8..., isReplacing: Bool = false) {
    let targets = others.map { Self.target($0) }
    give(.connect(targets, isReplacing: isReplacing), to: number)
  }

  mutating func forget(_ number: UInt8, _ other: UInt8) {
    give(.forget([Self.target(other)]), to: number)
  }

  /// Silently blocks or restores the path between two hosts.
  mutating func setCut(_ isCut: Bool, _ one: UInt8, _ other: UInt8) {
    if isCut { cuts.insert([one, other].sorted()) } else { cuts.remove([one, other].sorted()) }
  }

  // MARK: Inspection

  func passes(_ one: UInt8, _ other: UInt8, overTCP: Bool) -> Bool {
    let pair = [one, other].sorted()
    return hosts[other]?.isUp == true && !cuts.contains(pair)
      && (overTCP || !datagramCuts.contains(pair))
  }

  func report(_ number: UInt8) -> MeshReport {
    hosts[number]?.machine.report(now: now) ?? MeshReport()
  }

  /// Returns the peers to which a host has an established connection.
  func established(_ number: UInt8) -> Set<PeerName> {
    Set(report(number).connections.filter { $0.state == .established }.compactMap(\.peer))
  }

  func isFullMesh(_ numbers: [UInt8]) -> Bool {
    numbers.allSatisfy { number in
      established(number) == Set(numbers.filter { $0 != number }.map { Self.name($0) })
    }
  }

  /// Returns the forwarding state currently applied by a host's data plane.
  func read(_ number: UInt8) -> MeshForwardingState? {
    hosts[number]?.readings.last { $0.at <= now }?.forwarding
  }

  func notes(_ number: UInt8, _ text: String) -> [MeshLogMessage] {
    (hosts[number]?.notes ?? []).filter { $0.text == text }
  }

  // MARK: Time

  mutating func run(for duration: Duration) {
    _ = run(atMost: duration) { _ in false }
  }

  /// Advances time until the condition holds. Returns false on timeout.
  mutating func run(atMost duration: Duration, until: (MachineNetwork) -> Bool) -> Bool {
    let end = now.advanced(by: duration)
    while !until(self) {
      guard let next = nextMoment, next <= end else {
        now = end
        return until(self)
      }
      now = max(now, next)
      step()
    }
    return true
  }

  private var nextMoment: MeshInstant? {
    var deadline: MeshInstant?
    for host in hosts.values where host.isUp {
      deadline = deadline.earlier(host.machine.nextDeadline)
    }
    return (events.first?.at).earlier(deadline?.advanced(by: timerDelay))
  }

  private mutating func step() {
    if let first = events.first, first.at <= now {
      events.removeFirst()
      return happen(first.event)
    }
    for number in numbers {
      guard let host = hosts[number], host.isUp, let deadline = host.machine.nextDeadline,
        deadline.advanced(by: timerDelay) <= now
      else { continue }
      give(.deadline, to: number)
      if let next = host.machine.nextDeadline {
        #expect(next > now, "host \(number) would spin, \(random)")
      }
    }
  }

  private mutating func schedule(_ event: Event, after delay: Duration) {
    let at = now.advanced(by: delay)
    let index = events.lastIndex { $0.at <= at }.map { $0 + 1 } ?? 0
    events.insert((at, event), at: index)
  }

  private mutating func happen(_ event: Event) {
    switch event {
    case .input(let number, let incarnation, let input):
      guard let host = hosts[number], host.isUp, host.incarnation == incarnation else { return }
      switch input {
      case .received(let link, _):
        guard host.sessions[link] != nil else { return }
      case .closed(let link, _):
        guard hosts[number]?.sessions.removeValue(forKey: link) != nil else { return }
      // Newer keys are still pending.
      case .keysRead where host.keysReadAt > now: return
      default: break
      }
      give(input, to: number)
    case .dial(let number, let incarnation, let link, let address):
      guard hosts[number]?.incarnation == incarnation else { return }
      answer(number, link, address)
    }
  }

  // MARK: Effects

  /// Feeds an input to a host's state machine and executes its effects.
  mutating func give(_ input: MeshInput, to number: UInt8) {
    guard let host = hosts[number] else { return }
    let before = host.machine.forwarding
    let effects = host.machine.handle(input, now: now)
    let hasChanged = host.machine.forwarding != before
    #expect(effects.contains(.forwardingChanged) == hasChanged, "\(random)")
    if hasChanged { checkForwarding(host.machine.forwarding) }
    for effect in effects { execute(effect, of: number) }
  }

  private func checkForwarding(_ forwarding: MeshForwardingState) {
    let usable = Set(forwarding.neighbours.filter(\.isEstablished).map(\.name))
    let named = forwarding.peers.flatMap { $0.broadcast + [$0.nextHop].compactMap(\.self) }
    #expect(usable.isSuperset(of: named + forwarding.broadcast), "\(random)")
  }

  private mutating func execute(_ effect: MeshEffect, of number: UInt8) {
    guard let host = hosts[number] else { return }
    switch effect {
    case .dial(let link, let address):
      hosts[number]?.dials.append((now, address))
      let event = Event.dial(host: number, incarnation: host.incarnation, link, address)
      schedule(event, after: Self.latency)
    case .send(let link, let bytes): send(bytes, on: link, from: number)
    case .close(let link):
      tellOtherEnd(of: link, at: number)
      hosts[number]?.sessions[link] = nil
    case .probe(let probe): send(probe, from: number)
    case .forwardingChanged:
      let readings = hosts[number]?.readings ?? []
      let last = readings.lastIndex { $0.at <= now } ?? 0
      hosts[number]?.readings =
        readings.dropFirst(last) + [(now.advanced(by: keyDelay), host.machine.forwarding)]
    case .keysAwaited:
      hosts[number]?.keysReadAt = now.advanced(by: keyDelay)
      emit(number, .keysRead(except: []), after: keyDelay)
    case .peersForgotten(let names): hosts[number]?.forgotten += names
    case .peersFound, .gossipDelivered, .stateWanted, .digestWanted, .floodInterest: break
    case .bridge(let link, _, _):
      emit(number, .bridged(link, Self.address(number, port: 1)), after: Self.latency)
    case .authentication(let outcome): hosts[number]?.outcomes.append(outcome)
    case .note(let note): hosts[number]?.notes.append(note)
    }
  }

  private mutating func answer(
    _ number: UInt8, _ link: SessionIdentifier, _ address: UnderlaySocketAddress
  ) {
    let other = hosts.first { $0.value.isUp && listens($0.key, at: address) }?.key
    guard let other, !cuts.contains([number, other].sorted()) else {
      let exists = other == nil
      emit(
        number, .dialFailed(link, reason: exists ? "connection refused" : "timed out"),
        after: exists ? Self.latency : Self.timeout)
      return
    }
    acceptedCount += 1
    let accepted = SessionIdentifier(acceptedCount)
    let port = UInt16(truncatingIfNeeded: 40_000 + acceptedCount % 20_000)
    let dialler = Self.address(number, port: port)
    hosts[number]?.sessions[link] = (other, accepted)
    hosts[other]?.sessions[accepted] = (number, link)
    translations[accepted] = internet?.outsideAddress(of: number)
    let seen = UnderlaySocketAddress(translations[accepted] ?? dialler.address, port: port)
    emit(other, .accepted(accepted, remote: seen, local: address), after: .zero)
    emit(number, .dialed(link, remote: address, local: dialler), after: Self.latency)
  }

  private func listens(_ number: UInt8, at address: UnderlaySocketAddress) -> Bool {
    Self.address(number, port: hosts[number]?.options.port ?? 0) == address
  }

  private mutating func send(_ bytes: [UInt8], on link: SessionIdentifier, from number: UInt8) {
    guard let end = hosts[number]?.sessions[link] else { return }
    guard !cuts.contains([number, end.host].sorted()) else { return }
    internet?.sentBytes[number, default: 0] += bytes.count + 66
    internet?.sentBytes[end.host, default: 0] += 66
    if let outside = translations[end.link], outside != internet?.outsideAddress(of: number) {
      return emit(number, .closed(link, reason: "connection reset"), after: Self.latency)
    }
    if let outside = translations[link], outside != internet?.outsideAddress(of: end.host) {
      return
    }
    let delay = lines.segmentDelay(from: number, to: end.host, now: now)
    var rest = bytes[...]
    while !rest.isEmpty {
      let piece = rest.prefix(1 + random.number(below: 1500))
      rest = rest.dropFirst(piece.count)
      emit(end.host, .received(end.link, Array(piece)), after: delay)
    }
  }

  private mutating func sendOverInternet(_ probe: OverlayProbe, from number: UInt8) {
    func link(_ state: MeshForwardingState?, _ peer: UInt8) -> MeshForwardingState.Neighbour.Link? {
      state?.link(to: peer, .sleeve) ?? state?.directLinks[Self.name(peer)]?.neighbour.sleeve
    }
    let own = link(hosts[number]?.machine.forwarding, UInt8(truncatingIfNeeded: probe.peer.bits))
    let now = now
    let hop = [number, UInt8(truncatingIfNeeded: probe.peer.bits)]
    lines.sentCounts[hop, default: 0] += 1
    if probe.isLong { lines.longCounts[hop, default: 0] += 1 }
    guard probe.overlay == .sleeve, !dropsProbe(probe),
      let remote = probe.route?.remote ?? own?.remote,
      let (source, destination) = internet?.carry(probe, from: number, to: remote, now: now)
    else { return }
    let other = UInt8(truncatingIfNeeded: destination.address.digest)
    let port: UInt16? = hosts[other]?.machine.forwarding.directLinks[Self.name(number)]?
      .traversalPort
    guard [6783, port].contains(destination.port), passes(number, other, overTCP: false),
      probe.isFragmentable || probe.packetLength(isEncrypted: true) <= lines[number, other].mtu,
      let delay = lines.datagramDelay(from: number, to: other, now: now)
    else { return }
    if let key = own?.security?.sealing
      ?? hosts[number]?.machine.forwarding.directTransmitKey(to: probe.peer),
      link(read(other)?.mergingDirectLinks { _ in true }, number)?.security?.openings.contains(
        where: { $0.isSame(as: key) }) != true
    {
      return unopenedCount += 1
    }
    lines.receivedCounts[[number, other], default: 0] += 1
    emit(other, .special(arrival(of: probe, from: number, at: source)), after: delay)
  }

  private func arrival(
    of probe: OverlayProbe, from number: UInt8, at source: UnderlaySocketAddress
  ) -> OverlayControlFrame {
    var frame = probe.heard(from: Self.name(number), at: source)
    frame.isMarked = probe.ecn == 3 || marksProbe(number, probe)
    return frame
  }

  private mutating func send(_ probe: OverlayProbe, from number: UInt8) {
    if let survey = probe.connectionUID.flatMap(SurveyProbe.init(bits:)) {
      if survey.ecn == nil {
        surveyCounts[number, default: 0] += 1
      } else {
        ecnSurveyCounts[number, default: 0] += 1
      }
    }
    guard internet == nil else { return sendOverInternet(probe, from: number) }
    let neighbours = hosts[number]?.machine.forwarding.neighbours
    guard let neighbour = neighbours?.first(where: { $0.name == probe.peer }) else {
      Issue.record("host \(number) tells its data plane of no link for a probe, \(random)")
      return
    }
    let link = probe.overlay == .fastdp ? neighbour.fastdp : neighbour.sleeve
    guard let remote = link?.remote else {
      Issue.record("host \(number) sends a probe to nowhere, \(random)")
      return
    }
    guard !blockedOverlays.contains(probe.overlay), !dropsProbe(probe), let port = link?.localPort,
      let other = hosts.first(where: {
        Self.address($0.key) == UnderlaySocketAddress(remote.address, port: 6783)
      })?.key,
      remote.port == (probe.overlay == .fastdp ? port : hosts[other]?.options.port),
      !cuts.contains([number, other].sorted()), !deafHosts.contains(other),
      probe.packetLength(isEncrypted: neighbour.isEncrypted) <= 1500 || probe.isFragmentable
    else { return }
    if neighbour.isEncrypted {
      guard let key = link?.security?.sealing else {
        Issue.record("host \(number) sends a probe without a key, \(random)")
        return
      }
      guard read(other)?.opens(key, from: number, probe.overlay) == true else {
        unopenedCount += 1
        return
      }
    }
    let source = Self.address(number, port: hosts[number]?.options.port ?? 0)
    emit(other, .special(arrival(of: probe, from: number, at: source)), after: Self.latency)
  }

  private mutating func tellOtherEnd(of link: SessionIdentifier, at number: UInt8) {
    guard let end = hosts[number]?.sessions[link], !cuts.contains([number, end.host].sorted())
    else { return }
    emit(end.host, .closed(end.link, reason: "connection reset"), after: Self.latency)
  }

  private mutating func emit(_ number: UInt8, _ input: MeshInput, after delay: Duration) {
    let incarnation = hosts[number]?.incarnation ?? 0
    schedule(.input(host: number, incarnation: incarnation, input), after: delay)
  }
}

extension MeshForwardingState {
  func link(to number: UInt8, _ overlay: OverlayKind) -> Neighbour.Link? {
    let neighbour = neighbours.first { $0.name == MachineNetwork.name(number) }
    return overlay == .fastdp ? neighbour?.fastdp : neighbour?.sleeve
  }

  /// Whether packets that host `number` encrypts with `key` can be decrypted.
  func opens(_ key: FrameKey, from number: UInt8, _ overlay: OverlayKind) -> Bool {
    link(to: number, overlay)?.security?.openings.contains { $0.isSame(as: key) } ?? false
  }
}
