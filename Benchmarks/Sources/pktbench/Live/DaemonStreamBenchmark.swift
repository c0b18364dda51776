// SPDX-License-Identifier: Apache-2.0

import Foundation
import Workloads

/// Compares TCP performance through complete daemons with competitors.
struct DaemonStreamBenchmark {
  /// The environment variable with the path of the `other-build` competitor's weftd.
  static let otherBuild: String = "WEFT_OTHER_WEFTD"
  /// Bytes of a request, and of its response.
  static let requestLength: Int = 64

  private let plan: ScenarioPlan
  private let testCase: StreamTestCase
  private let cores: HostCores
  private let run: ScenarioRun

  private var setting: StreamSetting { testCase.setting }

  /// Measures each path against every applicable competitor, or alone.
  static func measures(
    _ plan: ScenarioPlan, _ setting: StreamSetting, in run: ScenarioRun
  ) throws -> [BenchmarkResult] {
    let competitors: [StreamCompetitor] = plan.against.compactMap { StreamCompetitor(rawValue: $0) }
    // Report missing prerequisites before any slow work.
    if let program = setting.program, !FileManager.default.isExecutableFile(atPath: program) {
      throw ScenarioError(.unavailable, "--weftd: \(program) is not executable; accepted: a weftd")
    }
    if competitors.contains(.otherBuild) { _ = try otherProgram() }
    if competitors.contains(.kernelWireGuard) {
      try RoutedTunnelHost.check(RoutedTunnelHost.kernelWireGuard)
    }
    let cores: HostCores = try HostCores.halves()
    let version: String? = competitors.contains(.wireGuard) ? try WireGuardGo.find().version() : nil
    if let version { run.report("wireguard-go is version \(version)") }
    let groups: [[StreamTestCase]] = setting.testCases(against: competitors).grouped {
      $0.name(count: 1)
    }
    return try groups.flatMap { group in
      let benchmark = DaemonStreamBenchmark(plan: plan, testCase: group[0], cores: cores, run: run)
      return try benchmark.measures(against: group.compactMap(\.competitor)).map { found in
        var measure: BenchmarkResult = found
        if found.against == StreamCompetitor.wireGuard.rawValue { measure.theirVersion = version }
        return measure
      }
    }
  }

  /// The path of `other-build`.
  static func otherProgram() throws(ScenarioError) -> String {
    guard let path = ProcessInfo.processInfo.environment[otherBuild],
      FileManager.default.isExecutableFile(atPath: path)
    else {
      throw ScenarioError(.unavailable, "\"other-build\": set \(otherBuild) to the path of a weftd")
    }
    return URL(filePath: path).path
  }

  /// Sets up the testbed for a competitor, or for Weft if `competitor` is nil.
  private func install(_ competitor: StreamCompetitor?) throws -> EndToEndTestbed {
    let ours: String? = setting.program.map { URL(filePath: $0).path }
    let kind: EndToEndTestbed.Kind =
      switch competitor {
      case nil: daemons(ours, setting.datapaths)
      case .engine: daemons(ours, [.engine])
      case .otherBuild: daemons(try Self.otherProgram(), setting.datapaths)
      case .kernelVXLAN, .kernelBridge: .kernel
      case .wireGuard: .routed("wireguard-go")
      case .kernelWireGuard: .routed(RoutedTunnelHost.kernelWireGuard)
      }
    return try EndToEndTestbed(
      competitor?.rawValue ?? "weft", kind, testCase, cores: cores, in: run)
  }

  private func daemons(_ program: String?, _ datapaths: [StreamDatapath]) -> EndToEndTestbed.Kind {
    .weftd(
      [0, datapaths.count - 1].map { number in
        var options: LabDaemon.Options = .init(program: program, isEncrypted: setting.isEncrypted)
        options.isOverIPv6 = setting.ipv6?.isOutside == true
        options.choosesWorkers = cores.count > 1
        switch datapaths[number] {
        case .automatic: break
        case .engine: options.datapath = "engine"
        case .xdpUnderlay: (options.datapath, options.underlayMode) = ("automatic", "xdp")
        }
        return options
      })
  }

  private func measures(against competitors: [StreamCompetitor]) throws -> [BenchmarkResult] {
    let sides: [EndToEndTestbed] = try plan.schedule.start([nil] + competitors, install)
    defer { for side in sides.reversed() { side.close() } }
    // Warm up: learn MAC addresses and select an overlay.
    run.report("warming up")
    let warmUp: Double = plan.schedule.warmUp(min(plan.seconds, 2), ofEachStart: 0.3)
    for side in sides { _ = try streams(side, count: 1, seconds: warmUp) }
    let longest: [Double?] = try sides.map(longestPacket)
    let measures: [BenchmarkResult] = try setting.counts.flatMap { count in
      let subject: PairedBenchmark.Parameters = .init(
        name: testCase.name(count: count),
        unit: setting.isRoundTrip ? .microseconds : .bytesPerSecond)
      var results: [BenchmarkResult] = try plan.schedule.takeTurns(
        sides, as: "\(subject.name): round", in: run
      ) {
        try setting.isRoundTrip ? roundTrips($0) : streams($0, count: count, seconds: plan.seconds)
      } results: {
        try PairedBenchmark.measures(
          of: subject, against: competitors.map { $0.rawValue }, from: $0)
      }
      for index in results.indices {
        results[index].longestPacket = longest[0].map {
          .init(ours: $0, theirs: competitors.isEmpty ? nil : longest[index + 1])
        }
      }
      return results
    }
    for side in sides {
      for (number, account) in try side.accounts().enumerated() {
        run.report("\(side.hosts.name), host \(number + 1): \(account)")
      }
    }
    return measures
  }

  /// Returns the longest packet after GRO on the receiving host's underlay, or nil if no physical
  /// link is emulated or AF_XDP intercepts the packets.
  ///
  /// Uses a separate stream because capturing is slow. Throws if the link passes GSO packets
  /// unsegmented.
  private func longestPacket(_ side: EndToEndTestbed) throws -> Double? {
    guard testCase.path == .overlay, setting.link == .wire, !setting.isRoundTrip,
      side.isReceivedByTheKernel
    else { return nil }
    let fullFrame: Int = side.hosts.sides[0].tunnel.wireMTU + 14
    // On a busy machine, the capture may end before the stream starts.
    for _ in 0..<20 {
      let end: UInt64 = Stopwatch.now + 300_000_000
      let taps: [TunnelPacketSizeProbe] = side.hosts.sides.enumerated().map { number, host in
        TunnelPacketSizeProbe(at: host, isOutgoing: number == 0, until: end)
      }
      let course: TCPTestStream.Parameters = try side.courses(count: 1)[0]
      let outcome: TCPTestStream.Outcome =
        try TCPTestStream(course, .init(begin: end, end: end), in: run).outcome()
      let (sent, received): (Int, Int) = (try taps[0].longest(), try taps[1].longest())
      guard sent <= fullFrame else {
        throw ScenarioError(
          .failed, "\(side.hosts.name): the wire took a packet of \(sent) bytes in one piece")
      }
      if outcome.received > 1_000_000, received > fullFrame / 2 { return Double(received) }
    }
    return nil
  }

  private func streams(_ side: EndToEndTestbed, count: Int, seconds: Double) throws -> Sample {
    // Further workers start under load, and may have ended during the competitor's turn.
    let mayAddWorkers: Bool = cores.count > 2 && (count > 1 || setting.isBothWays)
    let begin: UInt64 = Stopwatch.now + UInt64((mayAddWorkers ? 2 : min(0.5, seconds / 2)) * 1e9)
    let timetable: TCPTestStream.Schedule = .init(begin: begin, end: begin + UInt64(seconds * 1e9))
    let streams: [TCPTestStream] = try side.courses(count: count).map {
      try TCPTestStream($0, timetable, in: run)
    }
    var sample = Sample(
      frames: 0, seconds: seconds, cpuSeconds: try timetable.busySeconds(in: run))
    var retransmissions: Int64 = 0
    for stream in streams {
      let outcome: TCPTestStream.Outcome = try stream.outcome()
      sample.frames += Int(outcome.counted)
      sample.lost += Int(outcome.sent - outcome.received)
      retransmissions += outcome.retransmissions
    }
    run.report(
      "  \(side.hosts.name): \(figure(sample.rate)) bytes/s, \(retransmissions) segments sent again"
    )
    return sample
  }

  private func roundTrips(_ side: EndToEndTestbed) throws -> Sample {
    let echo = try RoundTripProbe(along: try side.courses(count: 1)[0], in: run)
    defer { echo.close() }
    return try echo.sample(
      of: side.hosts.name, length: Self.requestLength, pause: 0, seconds: plan.seconds)
  }
}
