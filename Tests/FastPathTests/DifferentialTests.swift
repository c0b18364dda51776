// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import Foundation
import Inet
import Routing
import TestSupport
import Testing
import Watching
import Wire

@testable import Components
@testable import ControlPlane
@testable import FastPath

extension LoadedPrograms {
  /// Checks that the kernel fast path's output matches a worker's byte for byte, and that all other
  /// frames reach the workers or the host unchanged.
  @Suite struct DifferentialTests {
    @Test(arguments: [false, true], [false, true])
    func generatedFramesLeaveTheKernelAsTheyLeaveAWorker(isOverIPv6: Bool, inIPv6: Bool) throws {
      let isSoak = ProcessInfo.processInfo.environment["WEFT_SOAK"] != nil
      let (seed, again) = (testSeed(6), repeatCommand("DifferentialTests"))
      let roundCount = isSoak ? 480 : 24
      try FastPathBench.run(isOverIPv6: isOverIPv6, prefix: inIPv6 ? testPrefix : nil) { bench in
        var traffic = Traffic(seed: seed, isOverIPv6: isOverIPv6, hasPrefix: inIPv6)
        var comparison = try Comparison(bench)
        for round in 0..<roundCount {
          // Conntrack entries persist across rule changes.
          comparison.track(
            round & 1 == 0 ? IsolationRules() : traffic.isolation(),
            round & 2 == 0 ? [:] : traffic.filters(), round & 4 == 0 ? [] : traffic.frontends())
          bench.sendStreamsByDecapDevice(round % 3 == 0)
          for _ in 0..<600 {
            let (frame, port) = traffic.next()
            for sent in try comparison.pass(frame, into: port) { traffic.answer(sent) }
          }
        }
        print("\(again): \(comparison.summary)")
        #expect(comparison.differences.count == 0, "\(again)\n\(comparison.firstDifferences)")
        #expect(comparison.carriedCount > comparison.frameCount / 5, "\(again)")
        let kinds = Comparison.Kind.allCases.split(separator: .fragment).map(Array.init)
        for kind in inIPv6 ? kinds[1] : kinds[0] + [.fragment] {
          #expect(comparison.carried[kind, default: 0] >= 5, "\(kind); \(again)")
        }
      }
    }

    @Test(arguments: [false, true])
    func kernelCapturesAndCountsWhatItCarriesAsAWorkerDoes(inIPv6: Bool) throws {
      try FastPathBench.run(prefix: inIPv6 ? testPrefix : nil) { bench in
        var (traffic, comparison) = (
          Traffic(seed: testSeed(9), hasPrefix: inIPv6), try Comparison(bench)
        )
        // not ip or len + ip[9] > 70
        let program: [[UInt64]] = [
          [40, 0, 0, 12], [21, 0, 5, 2048], [48, 0, 0, 23], [7, 0, 0, 0], [128, 0, 0, 0],
          [12, 0, 0, 0], [37, 0, 1, 70], [6, 0, 0, 1], [6, 0, 0, 0],
        ]
        let watches = try [true, false].map { isKernel in
          let capture = try CaptureBuffers.ofAllFrames(program, isForKernel: isKernel)
          capture.choose((4...7).map { behind(port: $0) })
          // Flow tables infer the client differently during their first 2 s.
          return FlowAndCaptureSinks(
            flows: try FlowTable(isForKernel: isKernel, seed: 1, at: 0), capture: capture)
        }
        try bench.fastPath.watch(watches[0])
        bench.worker.watch(watches[1])
        var (capturedCount, countedCount) = (0, 0)
        for step in 0..<600 {
          if step == 200 { comparison.track(IsolationRules(), [:], traffic.frontends()) }
          let (frame, port) = traffic.next()
          let before = comparison.carriedCount
          for sent in try comparison.pass(frame, into: port) { traffic.answer(sent) }
          let seen = watches.map { watch in
            let frames = watch.capture?.takeAll() ?? []
            let flows = watch.flows?.sweep(at: 0, isLast: true) ?? []
            return (
              frames.map { "\($0.frame.location) \($0.frame.isLeaving) \($0.bytes)" },
              flows.map { "\($0.client) \($0.server) \($0.service as Any) \($0.progress)" }
                + flows.map { "\($0.ipv6Service as Any)" }
            )
          }
          guard comparison.carriedCount > before else {
            #expect(seen[0] == ([], []), "frame \(step) would be there twice")
            continue
          }
          #expect(seen[0] == seen[1], "frame \(step)")
          capturedCount += seen[0].0.count
          countedCount += seen[0].1.count
        }
        #expect(comparison.differences.count == 0, "\(comparison.firstDifferences)")
        #expect(capturedCount > 50 && countedCount > 50)
      }
    }

    @Test func flowHasOneOuterSourcePort() throws {
      try compare { comparison in
        let builder = Site.builder(from: 0, to: 5)
        let frames =
          builder.fragments(size: 8, sourcePort: 1, destinationPort: 2, payload: [3]) + [
            Site.datagram(from: 0, to: 5), builder.echoRequest(),
            builder.ipv6(nextHeader: 17, payload: [0, 1, 0, 2, 0, 8, 0, 0]),
          ]
        for frame in frames { try comparison.pass(frame, into: port(4)) }
        #expect(comparison.carriedCount == frames.count)
      }
    }

    @Test func isolatedPortSendsNoFrameThatEndsWithinItsIPv4Header() throws {
      try compare { comparison in
        var rules = IsolationRules()
        let own = Site.stations[0]
        rules.ports[port(4)] = .init(
          mac: own.mac, addresses: [IPv4Prefix(own.address, clamping: 24)])
        comparison.track(rules, [:], [])
        let frame = Site.builder(from: 0, to: 1).ipv4(protocolNumber: 253, payload: [])
        for length in 29...34 { try comparison.pass(Array(frame[..<length]), into: port(4)) }
        #expect(comparison.carriedCount == 1)
      }
    }

    @Test func frameForAGroupIsNotCarriedToAReplica() throws {
      try compare { comparison in
        comparison.track(IsolationRules(), [:], [Self.frontend])
        var frame = Self.datagram(to: Self.frontend.address)
        for _ in 0..<2 { try comparison.pass(frame, into: port(4)) }
        frame[0] |= 1
        try comparison.pass(frame, into: port(4))
        #expect(comparison.carriedCount == 1)
      }
    }

    @Test func containerWithTheMACOfServicesGetsNoFramesForIt() throws {
      try compare { comparison in
        comparison.track(IsolationRules(), [:], [Self.frontend])
        let closed = SocketAddress(Self.frontend.address.address, port: 54)
        try comparison.pass(Self.datagram(to: closed), into: port(4))
        #expect(comparison.carriedCount == 0)
      }
    }

    @Test func longAnswersAreTranslatedAfterTheLastServiceHasGone() throws {
      try compare { comparison in
        let filters = [port(4): PortFilter(ingress: [FilterRule("none", admits: false)])]
        let (service, remote) = (Self.frontend.address, Site.stations[5])
        let frontend = Frontend(
          service, isUDP: false, choice: .roundRobin,
          replicas: [.init(SocketAddress(remote.address, port: 80), mac: remote.mac)])
        comparison.track(IsolationRules(), filters, [frontend])
        let opening = Self.builder(to: service).tcp(sourcePort: 1000, destinationPort: service.port)
        try comparison.pass(opening, into: port(4))
        comparison.track(IsolationRules(), filters, [])
        let answer = Site.builder(from: 5, to: 0).tcp(
          sourcePort: 80, destinationPort: 1000, flags: 0x10,
          payload: [UInt8](repeating: 7, count: 1000))
        for _ in 0..<2 { try comparison.pass(outer(from: 0, answer), into: .underlay) }
        #expect(comparison.carried[.fromService] == 1)
      }
    }

    @Test(arguments: [0, 8] as [UInt8]) func answersTakeTheirReturnPath(length: UInt8) throws {
      try FastPathBench.run { bench in
        var (comparison, paths) = (try Comparison(bench), GatewayReturnPaths())
        let server = Site.stations[0].address
        paths.servers[server] = IPv4Prefix(server, clamping: length)
        for host in [1, 5] {
          paths.gateways[Site.stations[host].mac] = [Site.stations[host].address]
        }
        bench.send(.tables(.returnPaths(paths)))
        // The client uses one source port through both hosts.
        for host in [1, 5, 1, 5] {
          var builder = Site.builder(from: host, to: 0)
          builder.source = IPv4Address(bits: 0xC633_6407)
          let later = builder.udp(sourcePort: 1000, destinationPort: 53)
          var first = later
          (first[15], first[24], first[25]) = (FilterTables.returnCodepoint << 2, 0, 0)
          first[24...25] = octets(internetChecksum(Array(first[14..<34])))[...]
          var arrived: [UInt8] = []
          for frame in [first, later] {
            let (packet, entry) = host == 1 ? (frame, port(5)) : (outer(from: 0, frame), .underlay)
            arrived = try #require(comparison.pass(packet, into: entry).first)
          }
          let ends = FlowTuple(arrived.span, at: 14)
          let seen = try #require(ends).source
          builder = Site.builder(from: 0, to: 2)
          builder.destination = seen.address
          let answer = builder.udp(sourcePort: 53, destinationPort: seen.port)
          let sent = try #require(comparison.pass(answer, into: port(4)).first)
          #expect(Array(sent[..<6]) == octets(Site.stations[host].mac.bits, 6))
        }
        #expect(comparison.differences.count == 0, "\(comparison.firstDifferences)")
        #expect(comparison.carriedCount == 10)
      }
    }

    @Test(arguments: [false, true]) func fragmentsHaveTheSourcePortOfTheirFlow(isIPv6: Bool) throws
    {
      try FastPathBench.run { bench in
        var comparison = try Comparison(bench)
        var all: Set<[UInt8]> = []
        for source in 1000..<1008 as Range<UInt16> {
          let frames = Site.fragmentedFlow(from: 0, to: 5, sourcePort: source, isIPv6: isIPv6)
          var ports: Set<[UInt8]> = []
          for frame in frames {
            try comparison.pass(frame, into: port(4))
            guard case .carried(let packet, _) = try bench.fate(of: frame, at: port(4)) else {
              continue
            }
            ports.insert(Array(packet[34..<36]))
          }
          #expect(ports.count == 1)
          all.formUnion(ports)
        }
        #expect(all.count == 8 && comparison.carriedCount == 24)
        #expect(comparison.differences.count == 0, "\(comparison.firstDifferences)")
      }
    }

    @Test func echoesAreCarriedBesideAServiceAndUnderAPolicyThatHasAdmittedThem() throws {
      try compare { comparison throws in
        let filters = [port(5): PortFilter(ingress: [FilterRule("none", admits: false)])]
        comparison.track(IsolationRules(), filters, [Self.frontend])
        func echo(from: Int, to: Int, isReply: Bool = false) throws -> Bool {
          var frame = Site.builder(from: from, to: to).echoRequest()
          if isReply { frame[34] = 0 }
          let before = comparison.carriedCount
          try comparison.pass(frame, into: Site.ports[from].0)
          return comparison.carriedCount > before
        }
        #expect(try [echo(from: 0, to: 2), echo(from: 2, to: 0, isReply: true)] == [true, true])
        #expect(try [echo(from: 1, to: 0), echo(from: 1, to: 0)] == [false, true])
        #expect(try echo(from: 0, to: 1, isReply: true))
        // An unsolicited echo reply must not allow later requests.
        #expect(try !echo(from: 1, to: 2, isReply: true))
        #expect(try [echo(from: 2, to: 1), echo(from: 0, to: 1)] == [false, false])
      }
    }

    private static let frontend = Frontend(
      SocketAddress(IPv4Address(bits: 0x0A60_0001), port: 53), isUDP: true, choice: .roundRobin,
      replicas: [
        .init(SocketAddress(Site.stations[1].address, port: 53), mac: Site.stations[1].mac)
      ])

    private static func datagram(to service: SocketAddress) -> [UInt8] {
      builder(to: service).udp(sourcePort: 1000, destinationPort: service.port)
    }

    private static func builder(to service: SocketAddress) -> FrameBuilder {
      var builder = Site.builder(from: 0, to: 1)
      (builder.destinationMAC, builder.destination) = (FilterTables.frontendMAC, service.address)
      return builder
    }

    private func compare(_ test: (inout Comparison) throws -> Void) throws {
      try FastPathBench.run { bench in
        var comparison = try Comparison(bench)
        try test(&comparison)
        #expect(comparison.differences.count == 0, "\(comparison.firstDifferences)")
      }
    }
  }
}

/// Passes each frame to the tc programs and then to the worker, and records differences.
private struct Comparison {
  /// Traffic categories that the kernel must forward for adequate coverage.
  enum Kind: CaseIterable {
    case local, toEndpoint, fromEndpoint, toPeer, fromPeer, byDecapDevice
    case isolated, underPolicy, toService, fromService, ipv6, options, syn, fragment
    case isolatedIPv6, underPolicyIPv6, toServiceIPv6, fromServiceIPv6, outsideIPv6, echoIPv6
  }

  private(set) var differences: [String] = []
  private(set) var carried: [Kind: Int] = [:]
  private(set) var (frameCount, carriedCount) = (0, 0)

  private let bench: FastPathBench
  private let connections: AtomicWordsMapping
  private var isolated: Set<PortIndex> = []
  private var filtered: Set<PortIndex> = []

  init(_ bench: FastPathBench) throws {
    self.bench = bench
    connections = try ConntrackTable.memory(in: bench.fastPath.connectionPlace)
    // A container that is not isolated can claim the frontend MAC address.
    bench.learn(FilterTables.frontendMAC, at: .port(port(7)))
  }

  var firstDifferences: String { differences.prefix(5).joined(separator: "\n") }

  var summary: String {
    "the kernel has carried \(carriedCount) of \(frameCount) frames; "
      + Kind.allCases.map { "\($0) \(carried[$0, default: 0])" }.joined(separator: ", ")
  }

  mutating func track(
    _ isolation: IsolationRules, _ filters: [PortIndex: PortFilter], _ frontends: [Frontend]
  ) {
    bench.send(
      .event(.isolation(isolation)), .event(.filters(filters)), .tables(.frontends(frontends)),
      .event(.second))
    (isolated, filtered) = (Set(isolation.ports.keys), Set(filters.keys))
  }

  /// Returns what the worker has sent, without outer headers.
  @discardableResult
  mutating func pass(_ frame: [UInt8], into port: PortIndex) throws -> [[UInt8]] {
    let inner = Self.inner(frame, at: port)
    // Skip partial checksums: the kernel has metadata for them, whereas a worker uses a heuristic.
    guard PartialChecksum(inner.span) == nil else { return [] }
    frameCount += 1
    let fate = try bench.fate(of: frame, at: port)
    var ends = [inner]
    if case .carried(let result, let exit) = fate { ends.append(Self.inner(result, at: exit)) }
    let before = entries(of: ends)
    let sent = try bench.worker.pass(frame, into: port)
    let learnEvents = bench.worker.takeLearnEvents()
    var rejectionReason: String?
    switch fate {
    case .carried(var result, let exit):
      // Some frames get their outer IPv6 headers from the encap device, which does not run here.
      if let whole = sent[.underlay]?.first, whole[12] == 0x86, result[12] == 0x86,
        ![6, 17].contains(result[20]), Array(whole.dropFirst(70)) == result
      {
        result = whole
      }
      carriedCount += 1
      for kind in kinds(frame, from: port, result, to: exit) { carried[kind, default: 0] += 1 }
      if !learnEvents.isEmpty { rejectionReason = "the worker learns a station" }
      if entries(of: ends) != before { rejectionReason = "the worker changes a connection" }
      if sent != [exit: [result]] {
        rejectionReason = "the kernel sends \(Self.text(result, exit))"
      }
    default:
      let isUnchanged =
        fate == .punted(frame, from: port) || port == .underlay && fate == .passed(frame)
      if !isUnchanged { rejectionReason = "the kernel: \(fate)" }
    }
    if let rejectionReason {
      let all = sent.flatMap { exit, frames in frames.map { Self.text($0, exit) } }
      differences.append(
        """
        frame \(frameCount), \(Self.text(frame, port))\n  \(rejectionReason)\n  the worker \
        sends \(all)
        """
      )
    }
    return sent.count == 1 ? sent.flatMap { exit, all in all.map { Self.inner($0, at: exit) } } : []
  }

  /// Flags and marks of the connections that these frames may belong to.
  private func entries(of frames: [[UInt8]]) -> [UInt64?] {
    let table = ConntrackTable(connections.words)
    return frames.flatMap { frame -> [UInt64?] in
      guard let ends = Traffic.ends(of: frame, by: { table.shorten($0, testPrefix) }) else {
        return []
      }
      let key = ConnectionKey(
        local: ends.source, remote: ends.destination, transport: ends.transport)
      return [table.find(key, .egress), table.find(key.reversed, .ingress)].flatMap {
        [$0?.flags, $0?.marks]
      }
    }
  }

  private func kinds(
    _ frame: [UInt8], from port: PortIndex, _ result: [UInt8], to exit: PortIndex
  ) -> [Kind] {
    let (old, new) = (Self.inner(frame, at: port), Self.inner(result, at: exit))
    guard old.count >= 34, new.count >= 34 else { return [] }
    let (isIPv4, mesh) = (old[12] == 8, octets(MemorySwitch.meshPort)[...])
    let all: [Kind: Bool] = [
      .local: port != .underlay && exit != .underlay,
      .toEndpoint: exit == .underlay && Self.outerPort(result) != mesh,
      .toPeer: exit == .underlay && Self.outerPort(result) == mesh,
      .fromEndpoint: port == .underlay && Self.outerPort(frame) != mesh,
      .fromPeer: port == .underlay && Self.outerPort(frame) == mesh,
      .byDecapDevice: bench.usedDecapDevice,
      .isolated: !isolated.isDisjoint(with: [port, exit]),
      .underPolicy: !filtered.isDisjoint(with: [port, exit]),
      .toService: old[30..<34] != new[30..<34], .fromService: old[26..<30] != new[26..<30],
      .ipv6: !isIPv4, .options: isIPv4 && old[14] != 0x45,
      .fragment: isIPv4 && old[20] & 0x3F | old[21] != 0,
      .syn: old[14] == 0x45 && old[23] == 6 && old.count > 47 && old[47] & 2 != 0,
    ]
    guard !isIPv4, old.count >= 54, new.count >= 54 else { return all.filter(\.value).map(\.key) }
    let isUnderPolicy = all[.underPolicy] == true
    let more: [Kind: Bool] = [
      .isolatedIPv6: isolated.contains(port), .underPolicyIPv6: isUnderPolicy,
      .toServiceIPv6: old[38..<54] != new[38..<54], .fromServiceIPv6: old[22..<38] != new[22..<38],
      .outsideIPv6: old[22] != new[22] || old[38] != new[38],
      .echoIPv6: isUnderPolicy && old[20] == 58,
    ]
    return all.merging(more) { $1 }.filter(\.value).map(\.key)
  }

  private static func inner(_ frame: [UInt8], at port: PortIndex) -> [UInt8] {
    port == .underlay ? Array(frame.dropFirst(frame[12] == 0x86 ? 70 : 50)) : frame
  }

  private static func outerPort(_ frame: [UInt8]) -> ArraySlice<UInt8> {
    frame[12] == 0x86 ? frame[56..<58] : frame[36..<38]
  }

  private static func text(_ frame: [UInt8], _ port: PortIndex) -> String {
    "\(frame.count) B at port \(port.number): "
      + frame.prefix(112).map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
  }
}
