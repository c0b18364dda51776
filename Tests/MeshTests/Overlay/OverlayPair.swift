// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import Sealing
import TestSupport
import Testing

/// The accepting peer, at 10.99.0.1. `dialler` is at 10.99.0.2.
let dialled = PeerName(bits: 0x0200_0000_000A)
let dialler = PeerName(bits: 0x0200_0000_000B)
let dialledAddress = UnderlaySocketAddress(UnderlayAddress(bits: 0x0A63_0001), port: 6783)
let diallerAddress = UnderlaySocketAddress(UnderlayAddress(bits: 0x0A63_0002), port: 6783)
let testUID: UInt64 = 0x1122_3344_5566_7788

/// The key 00 01 … 1f, used by test vectors generated with Weave's code.
let testKey = SessionKey(bytes: Array(0..<32))

/// Returns the options for one end of the connection. The dialler uses an ephemeral TCP port.
func overlayOptions(isOutbound: Bool, key: SessionKey? = nil) -> OverlaySelector.Options {
  let session = UnderlaySocketAddress(diallerAddress.address, port: 41_234)
  return OverlaySelector.Options(
    own: isOutbound ? dialler : dialled, remote: isOutbound ? dialled : dialler,
    connectionUID: testUID, isOutbound: isOutbound,
    remoteAddress: isOutbound ? dialledAddress : session,
    localAddress: isOutbound ? session : dialledAddress, key: key, underlayMTU: 1500)
}

func overlaySwitch(
  isOutbound: Bool, key: SessionKey? = nil, remoteOverlays: [String] = ["fastdp", "sleeve"]
) throws -> OverlaySelector {
  try OverlaySelector(
    overlayOptions(isOutbound: isOutbound, key: key), remoteOverlays: remoteOverlays)
}

func moment(_ duration: Duration) -> MeshInstant {
  MeshInstant(nanoseconds: 1_000_000_000_000).advanced(by: duration)
}

/// Returns a control frame as received from the other end.
func special(
  _ overlay: OverlayKind, fromDialler: Bool, _ content: OverlayControlFrame.Content,
  length: Int = 22,
  source: UnderlaySocketAddress? = nil
) -> OverlayControlFrame {
  OverlayControlFrame(
    overlay: overlay, peer: fromDialler ? dialler : dialled,
    source: source ?? (fromDialler ? diallerAddress : dialledAddress), frameLength: length,
    content: content)
}

/// Returns a heartbeat as received from the other end.
func heartbeat(
  _ overlay: OverlayKind = .sleeve, fromDialler: Bool, _ connectionUID: UInt64 = testUID,
  source: UnderlaySocketAddress? = nil
) -> OverlayControlFrame {
  let length = overlay == .fastdp ? 1390 : 22
  return special(
    overlay, fromDialler: fromDialler,
    .heartbeat(
      connectionUID: connectionUID, announcedLength: overlay == .fastdp ? length : 0),
    length: length, source: source)
}

/// Returns the effect that sends a heartbeat.
func heartbeatProbe(_ overlay: OverlayKind = .sleeve, fromDialler: Bool) -> OverlayEffect {
  .probe(
    OverlayProbe(
      overlay: overlay, peer: fromDialler ? dialled : dialler,
      frameLength: overlay == .fastdp ? 1390 : 22, connectionUID: testUID))
}

extension OverlayProbe {
  /// Returns the length of the probe's outer IP packet.
  func packetLength(isEncrypted: Bool) -> Int {
    if overlay == .fastdp { return frameLength + (isEncrypted ? sealedOverhead : 36) }
    return frameLength + 14 + (isEncrypted ? 30 : 6) + 28
  }

  /// IPv4, SPI and sequence number, IV, UDP, VXLAN, ESP trailer with padding, and tag.
  private var sealedOverhead: Int { 20 + 16 + 8 + 8 + 2 + (-(18 + frameLength) & 3) + 16 }

  /// Converts the probe to the control frame that the other end receives.
  func heard(from peer: PeerName, at source: UnderlaySocketAddress) -> OverlayControlFrame {
    let content: OverlayControlFrame.Content =
      if let connectionUID {
        .heartbeat(
          connectionUID: connectionUID, announcedLength: overlay == .fastdp ? frameLength : 0)
      } else if frameLength == 60_001 { .fragmentationTest } else { .lengthTest }
    return OverlayControlFrame(
      overlay: overlay, peer: peer, source: source, frameLength: frameLength, content: content)
  }
}

extension OverlaySelector {
  /// Whether a packet encrypted with `key` is accepted. Nil stands for an unencrypted packet.
  fileprivate func opens(_ key: FrameKey?, _ overlay: OverlayKind) -> Bool {
    let security = overlay == .fastdp ? fastdpLink?.security : sleeveLink?.security
    guard let key else { return security == nil }
    return security?.openings.contains { $0.isSame(as: key) } ?? false
  }
}

/// Simulates both ends of a connection in virtual time. Datagrams may be lost, delayed or
/// reordered; control messages arrive in order.
struct OverlayPair {
  private enum Content {
    case special(OverlayControlFrame, FrameKey?)
    case control([UInt8])
    case tooLong(Int)
  }

  private struct Message {
    var due: Duration
    var end: Int
    var content: Content
  }

  struct Choice: Equatable {
    var at: Duration
    var overlay: OverlayKind
    var former: OverlayKind?
  }

  /// Index 0 is the dialler.
  var ends: [OverlaySelector]
  var lossPercent = 0
  /// The ends that receive nothing, per overlay.
  var deafEnds: [OverlayKind: Set<Int>] = [:]
  /// The ends that receive only from the mesh port.
  var endsBlockingLanePorts: Set<Int> = []
  /// A lane whose port is blocked in both directions.
  var blockedLane: UInt8?
  /// The maximum datagram delay.
  var lateMillisecondsMax = 5
  /// The dialler's source address after NAT.
  var diallerSeenAt = diallerAddress
  /// Larger packets are fragmented or dropped. With `hasRouters`, a drop causes an ICMP error.
  var pathMTU = 1500
  var hasRouters = false
  var carriesFragments = true
  /// Each end's history of overlay selections.
  private(set) var choices: [[Choice]] = [[], []]
  private(set) var failures: [String?] = [nil, nil]
  private(set) var probes: [[OverlayProbe]] = [[], []]
  private(set) var controls: [[[UInt8]]] = [[], []]
  private(set) var now = Duration.zero

  /// Datagrams for which the receiver had no key.
  private(set) var unopenedCount = 0
  /// Datagrams that were sent before there was a key.
  private(set) var unsealedCount = 0

  private var messages: [Message] = []
  private var generator: SeededGenerator
  private let isEncrypted: Bool

  init(
    key: SessionKey? = nil, seed: UInt64 = testSeed(), hasFastHeartbeats: Bool = false,
    overlays: [String] = ["fastdp", "sleeve"], terms: [EncryptionParameters]? = nil,
    _ configure: (inout OverlaySelector.Options) -> Void = { _ in }
  ) throws {
    ends = try [true, false].map { isOutbound in
      var options = overlayOptions(isOutbound: isOutbound, key: key)
      options.hasFastHeartbeats = hasFastHeartbeats
      options.terms = terms?[isOutbound ? 0 : 1]
      configure(&options)
      return try OverlaySelector(options, remoteOverlays: overlays)
    }
    generator = SeededGenerator(seed: seed)
    isEncrypted = key != nil
  }

  /// When each end was established.
  var established: [Duration?] { choices.map { $0.first?.at } }

  /// The active overlay at each end.
  var chosen: [OverlayKind?] { ends.map(\.chosen) }

  /// Counts the heartbeats that an end sent.
  func beatCount(_ end: Int, _ overlay: OverlayKind = .sleeve) -> Int {
    probes[end].count { $0.overlay == overlay && $0.connectionUID != nil }
  }

  /// Returns the control messages that an end sent, except replies to MTU and fragmentation probes.
  func acknowledgements(_ end: Int) -> [[UInt8]] { controls[end].filter { $0[1] < 2 || $0[1] > 3 } }

  // MARK: Time

  mutating func confirmBoth() {
    confirm(0)
    confirm(1)
  }

  /// Confirms the connection at one end; 0 is the dialler.
  mutating func confirm(_ index: Int) {
    execute(ends[index].confirm(now: moment(now)), of: index)
  }

  /// Runs `work` on one end and executes the resulting effects.
  mutating func at(_ index: Int, _ work: (inout OverlaySelector, MeshInstant) -> [OverlayEffect]) {
    execute(work(&ends[index], moment(now)), of: index)
  }

  mutating func run(until end: Duration) {
    while let next = nextEvent(), next <= end {
      now = max(now, next)
      if let index = messages.indices.filter({ messages[$0].due <= now }).min(by: {
        messages[$0].due < messages[$1].due
      }) {
        deliver(messages.remove(at: index))
      } else {
        for index in ends.indices where ends[index].nextDeadline.map({ $0 <= moment(now) }) == true
        {
          execute(ends[index].advance(now: moment(now)), of: index)
        }
      }
    }
    now = end
  }

  private func nextEvent() -> Duration? {
    let deadlines = ends.compactMap(\.nextDeadline).map { moment(.zero).duration(to: $0) }
    return (deadlines + messages.map(\.due)).min()
  }

  private mutating func deliver(_ message: Message) {
    let now = moment(now)
    if case .special(let special, let key) = message.content,
      !ends[message.end].opens(key, special.overlay)
    {
      unopenedCount += 1
      return
    }
    at(message.end) { end, _ in
      switch message.content {
      case .special(let special, _): end.receive(special, now: now)
      case .control(let bytes): end.receiveControl(bytes, now: now)
      case .tooLong(let pathMTU): end.tooLong(pathMTU: pathMTU, now: now)
      }
    }
  }

  private mutating func execute(_ effects: [OverlayEffect], of index: Int) {
    for effect in effects {
      switch effect {
      case .probe(let probe): send(probe, from: index)
      case .control(let bytes), .keyControl(let bytes):
        controls[index].append(bytes)
        send(.control(bytes), to: 1 - index, late: .milliseconds(1))
      case .keyUnconfirmed(let overlay): Issue.record("a key of \(overlay) is not confirmed")
      case .chosen(let overlay, let former, _):
        choices[index].append(Choice(at: now, overlay: overlay, former: former))
      case .failed(let reason): failures[index] = reason
      }
    }
  }

  private mutating func send(_ probe: OverlayProbe, from index: Int) {
    probes[index].append(probe)
    let isLost = generator.number(below: 100) < lossPercent
    guard !isLost, deafEnds[probe.overlay]?.contains(1 - index) != true else { return }
    let link = probe.overlay == .fastdp ? ends[index].fastdpLink : ends[index].sleeveLink
    var expected = index == 0 ? dialledAddress : diallerSeenAt
    if probe.overlay == .fastdp { expected.port = 6784 }
    guard link?.remote == expected else { return }
    if probe.packetLength(isEncrypted: isEncrypted) > pathMTU {
      if !probe.isFragmentable, hasRouters {
        send(.tooLong(pathMTU), to: index, late: .milliseconds(1))
      }
      guard probe.isFragmentable, carriesFragments else { return }
    }
    let key = link?.security?.sealing
    if isEncrypted, key == nil { unsealedCount += 1 }
    var source = index == 0 ? diallerSeenAt : dialledAddress
    if let lane = probe.lane {
      guard lane != blockedLane, !endsBlockingLanePorts.contains(1 - index) else { return }
      source.port = 62_000 + UInt16(lane)
    }
    let late = 1 + generator.number(below: lateMillisecondsMax)
    send(
      .special(probe.heard(from: index == 0 ? dialler : dialled, at: source), key), to: 1 - index,
      late: .milliseconds(late))
  }

  private mutating func send(_ content: Content, to end: Int, late: Duration) {
    messages.append(Message(due: now + late, end: end, content: content))
  }
}
