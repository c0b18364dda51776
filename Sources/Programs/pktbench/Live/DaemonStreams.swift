// SPDX-License-Identifier: Apache-2.0

import Foundation

/// Streams through whole daemons and through a competitor, in turn.
struct DaemonStreams {
  /// The variable of the environment with the path of `other-build`.
  static let otherBuild: String = "WEFT_OTHER_WEFTD"

  private let plan: ScenarioPlan
  private let setting: StreamSetting
  private let rival: StreamRival?
  private let run: ScenarioRun

  /// Measures beside each competitor of the plan, or alone.
  static func measures(
    _ plan: ScenarioPlan, _ setting: StreamSetting, in run: ScenarioRun
  ) throws -> [Measure] {
    let rivals: [StreamRival?] =
      plan.against.isEmpty ? [nil] : plan.against.map { StreamRival(rawValue: $0) }
    // What is missing is told before anything has taken its time.
    if rivals.contains(.otherBuild) { _ = try otherProgram() }
    if rivals.contains(.wireGuard) { try RoutedHost.check(StreamRival.wireGuard.rawValue) }
    return try rivals.flatMap { rival in
      try DaemonStreams(plan: plan, setting: setting.beside(rival), rival: rival, run: run)
        .measures()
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

  /// Ours, if there is no `rival`.
  private func install(_ rival: StreamRival?) throws -> Installation {
    let isEncrypted: Bool = setting.isEncrypted
    let kind: Installation.Kind =
      switch rival {
      case nil: .weftd(.init(datapath: "automatic", isEncrypted: isEncrypted))
      case .engine: .weftd(.init(datapath: "engine", isEncrypted: isEncrypted))
      case .otherBuild: .weftd(.init(program: try Self.otherProgram(), isEncrypted: isEncrypted))
      case .kernelVXLAN, .kernelBridge: .kernel
      case .wireGuard: .wireGuard
      }
    return try Installation(rival?.rawValue ?? "weft", kind, setting, in: run)
  }

  private func measures() throws -> [Measure] {
    let ours: Installation = try install(nil)
    defer { ours.close() }
    let theirs: Installation? = try rival.map { try install($0) }
    defer { theirs?.close() }
    let sides: [Installation] = [ours, theirs].compactMap { $0 }
    // Meanwhile stations are learned, and hosts settle on an overlay.
    run.report("warming up")
    for side in sides { _ = try sample(side, count: 1, seconds: min(plan.seconds, 2)) }
    let measures: [Measure] = try setting.counts.map { count in
      let subject: AlternatingPairs.Subject = .init(
        name: setting.name(count: count), against: rival?.rawValue, unit: .bytesPerSecond)
      func sampler(_ side: Installation) -> () throws -> Sample {
        { try sample(side, count: count, seconds: plan.seconds) }
      }
      return try AlternatingPairs(subject: subject, count: plan.pairs)
        .measure(in: run, ours: sampler(ours), theirs: theirs.map(sampler))
    }
    for side in sides {
      for (number, account) in try side.accounts().enumerated() {
        run.report("\(side.hosts.name), host \(number + 1): \(account)")
      }
    }
    return measures
  }

  private func sample(_ side: Installation, count: Int, seconds: Double) throws -> Sample {
    let begin: UInt64 = Stopwatch.now + UInt64(min(0.5, seconds / 2) * 1e9)
    let timetable: ByteStream.Timetable = .init(begin: begin, end: begin + UInt64(seconds * 1e9))
    let ends: [TwoHosts.Side] = side.hosts.sides
    var streams: [ByteStream] = []
    for sender in 0..<(setting.isBothWays ? 2 : 1) {
      for number in 0..<count {
        let course: ByteStream.Course = .init(
          from: ends[sender], to: ends[1 - sender], number: number, isCubic: true)
        streams.append(try ByteStream(course, timetable, in: run))
      }
    }
    var sample: Sample = Sample(
      frames: 0, seconds: seconds, cpuSeconds: try timetable.busySeconds(in: run))
    var retransmissions: Int64 = 0
    for stream in streams {
      let outcome: ByteStream.Outcome = try stream.outcome()
      sample.frames += Int(outcome.counted)
      sample.lost += Int(outcome.sent - outcome.received)
      retransmissions += outcome.retransmissions
    }
    run.report(
      "  \(side.hosts.name): \(figure(sample.rate)) bytes/s, \(retransmissions) segments sent again"
    )
    return sample
  }
}
