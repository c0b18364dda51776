// SPDX-License-Identifier: Apache-2.0

import Config
import ControlPlaneTestSupport
import Forwarding
import Inet
import Logging
import Routing
import Synchronization
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane

@Suite struct StopTests {
  @Test func whatCannotBeTakenDownIsLogged() async throws {
    let log = Log()
    var options = ControlPlaneOptions.plain
    options.config.underlay.interface = "absent0"
    let control = try ControlPlane(
      options: options, host: EmptyHost(), engine: StubbornEngine(), model: try smallModel(),
      logger: Logger(label: "test") { _ in log }, random: SeededGenerator(seed: testSeed()),
      openTransport: noSockets
    ) {
      FakeClock().now
    } wallClock: {
      0
    }
    await control.stop()
    let lines = log.lines.withLock { $0 }
    #expect(lines.contains("error left behind: a worker does not answer"), "\(lines)")
    #expect(lines.last == "info stopped: ")
    await control.stop()
    #expect(log.lines.withLock { $0 } == lines, "a stop is done once")
  }
}

/// A fake engine that fails to stop.
private struct StubbornEngine: IdleEngine {
  func stop(keepsPrograms: Bool) -> [EngineFailure] {
    [EngineFailure("a worker does not answer")]
  }
}

/// Records log events as `LEVEL MESSAGE: PROBLEM`.
private final class Log: LogHandler {
  let lines = Mutex<[String]>([])
  var metadata: Logger.Metadata {
    get { [:] }
    set {}
  }
  var logLevel: Logger.Level {
    get { .trace }
    set {}
  }

  subscript(metadataKey _: String) -> Logger.Metadata.Value? {
    get { nil }
    set {}
  }

  func log(event: LogEvent) {
    let problem = event.metadata?["problem"].map { "\($0)" } ?? ""
    lines.withLock { $0.append("\(event.level) \(event.message): \(problem)") }
  }
}
