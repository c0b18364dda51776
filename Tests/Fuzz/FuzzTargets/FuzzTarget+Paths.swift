// SPDX-License-Identifier: Apache-2.0

import Inet
import TestSupport

@testable import Mesh

extension FuzzTarget {
  static func candidates(_ bytes: [UInt8]) throws {
    if let message = PathMessage(bytes) {
      try hold(PathMessage(message.bytes) != nil, "a path message can be encoded again")
    }
    guard let offer = PathOffer(bytes) else { return }
    try hold(PathOffer(offer.bytes) == offer, "an offer survives encoding")
    try hold(offer.candidates.all.count <= 2 * PathCandidates.countMax, "candidates are bounded")
    for candidate in offer.candidates.all { try checkTarget(candidate) }
  }

  /// Interprets the input as a sequence of events for a `PathFinder` and its `PathProber`.
  static func probes(_ bytes: [UInt8]) throws {
    var input = Reading(bytes)
    var harness = PathHarness(choices: input.byte())
    while !input.isAtEnd { try harness.step(&input) }
  }
}

private func checkTarget(_ target: UnderlaySocketAddress) throws {
  try hold(
    target.port != 0 && target.address.isUnicast && !target.address.isLoopback,
    "\(target) must not be probed")
}

private struct PathHarness {
  private static let peer = PeerName(bits: 2)

  private var finder: PathFinder
  private var prober = PathProber(peer: PathHarness.peer)
  private var activity = PathActivity()
  private var host = PathFinder.Host(traversalPorts: 61_184..<62_208)
  private var random = SeededGenerator(seed: 1)
  private var now = MeshInstant(nanoseconds: 1_000_000_000)
  private var pinged: Set<PathRoute> = []

  /// Bits of `choices`: 0 follower, 1 cannot search, 2 to 4 the NAT's mapping.
  init(choices: UInt8) {
    finder = PathFinder(own: PeerName(bits: choices & 1 == 0 ? 1 : 3), peer: Self.peer)
    host.candidates = PathCandidates(
      local: [Self.address(10)], reflected: [Self.address(203)],
      mapping: NATMapping(rawValue: choices >> 2 & 7) ?? .undetermined, canSearch: choices & 2 == 0)
  }

  private static func address(_ first: UInt8) -> UnderlaySocketAddress {
    UnderlaySocketAddress(IPv4Address(bits: UInt32(first) << 24 | 1), port: 6783)
  }

  mutating func step(_ input: inout Reading) throws {
    switch input.byte() % 6 {
    case 0:
      guard let offer = PathOffer(input.bytes(Int(input.byte()))) else { return }
      finder.receive(offer, &host, &prober, random: &random, now: now)
    case 1:
      let bits: UInt64 = input.bytes(8).reduce(0) { $0 << 8 | UInt64($1) }
      try hold(PathProbe(bits: bits)?.bits ?? bits == bits, "a probe survives encoding")
      receive(.heartbeat(connectionUID: bits, announcedLength: 0), length: 22, from: input.byte())
    case 2: receive(.lengthTest, length: Int(input.number()), from: input.byte())
    case 3:
      let address: UnderlayAddress = prober.path?.route.remote.address ?? .any
      prober.tooLong(to: address, pathMTU: Int(input.number()), now: now)
    case 4:
      let counts = PeerPacketCounts(sent: UInt64(input.number()), received: 0)
      finder.recordSecond(hasFrames: activity.record(counts, now: now), now: now)
    default: now = now.advanced(by: .milliseconds(Int(input.number())))
    }
    activity.advance(now: now)
    prober.usedRoute = prober.path?.route
    prober.advance(
      activity.pauses(fastest: .milliseconds(200), isLocal: false), patience: .seconds(6),
      underlayMTU: 1500,
      overlayMTU: 1376, now: now)
    if let offer: PathOffer = finder.advance(&host, &prober, random: &random, now: now) {
      try hold(PathOffer(offer.bytes) == offer, "our own offer is valid")
    }
    try check(prober.takeOutput())
  }

  private mutating func receive(
    _ content: OverlayControlFrame.Content, length: Int, from source: UInt8
  ) {
    let frame = OverlayControlFrame(
      overlay: .sleeve, peer: Self.peer, source: Self.address(source), frameLength: length,
      content: content)
    if content == .lengthTest { prober.receiveLengthProbe(frame, now: now) }
    guard case .heartbeat(let bits, _) = content, let probe = PathProbe(bits: bits) else { return }
    finder.receive(probe)
    _ = prober.receive(probe, from: frame.source, now: now)
  }

  private mutating func check(_ probes: [OverlayProbe]) throws {
    try hold(probes.count <= 80, "one event causes \(probes.count) probes")
    for probe in probes {
      guard let route: PathRoute = probe.route else { throw Violation(description: "no route") }
      try checkTarget(route.remote)
      try hold(14...1390 ~= probe.frameLength, "a probe has \(probe.frameLength) bytes")
      try hold(route.localPort.map(host.traversalPorts.contains) ?? true, "a foreign local port")
      if probe.connectionUID.flatMap({ PathProbe(bits: $0) })?.kind == .ping {
        pinged.insert(route)
      }
    }
    try hold(prober.paths.count <= 5, "the paths are bounded")
    for path in prober.paths {
      try hold(pinged.contains(path.route), "only the answer to a ping selects a route")
      try hold(path.search.mtu <= 1376, "the MTU is at most the probed one")
      try hold(0...1 ~= path.monitor.quality?.loss ?? 0, "loss is a fraction")
    }
  }
}
