// SPDX-License-Identifier: Apache-2.0

import Config
import ControlPlaneTestSupport
import Forwarding
import Inet
import Logging
import Routing
import Synchronization
import Testing

@testable import Components
@testable import ControlPlane

/// Tests which ports fault injection applies to, and how it is logged.
@Suite struct ControlPlaneFaultTests {
  private let engine = RecordingEngine()
  private let log = RecordingLog()
  private let settings = FaultInjectionRates(seed: 7, loss: 100_000)

  private func dispatcher() throws -> Dispatcher {
    var options = ControlPlaneOptions.plain
    options.config.underlay.interface = "wan"
    return try Dispatcher(options, Dependencies(engine: engine, log: log))
  }

  @Test func onlyThePortThatIsNamedIsMadeBad() throws {
    let dispatcher = try dispatcher()
    dispatcher.pass(.faults([FaultInjectionRule(interface: "weft0", settings: settings)]))
    #expect(engine.faults == [PortIndex(0): settings])
    dispatcher.pass(.faults([FaultInjectionRule(interface: "wan", settings: settings)]))
    #expect(engine.faults == [PortIndex(1): settings])
    dispatcher.pass(.faults([FaultInjectionRule(interface: "containers", settings: settings)]))
    #expect(engine.faults == [:])
  }

  @Test func whatIsOnIsWarnedOfAndWhatStaysIsNotSetAgain() throws {
    let dispatcher = try dispatcher()
    let faults = [FaultInjectionRule(interface: "wan", settings: settings)]
    dispatcher.pass(.faults(faults))
    dispatcher.pass(.faults(faults))
    #expect(engine.callCount == 1)
    #expect(log.lines == ["warning fault injection enabled loss 10 %, seed 7 wan"])
    dispatcher.pass(.faults([]))
    #expect(engine.callCount == 2)
    #expect(log.lines.last == "notice faults off wan")
  }

  @Test func ratesOfZeroAreNoFaults() throws {
    let dispatcher = try dispatcher()
    dispatcher.pass(
      .faults([FaultInjectionRule(interface: "wan", settings: FaultInjectionRates(seed: 7))]))
    #expect(engine.callCount == 0 && log.lines.isEmpty)
  }

  @Test func refusalIsLogged() throws {
    engine.refuse()
    let dispatcher = try dispatcher()
    dispatcher.pass(.faults([FaultInjectionRule(interface: "wan", settings: settings)]))
    #expect(log.lines == ["error faults wan worker 0 does not answer"])
    #expect(engine.faults == [:])
  }
}

/// A fake engine with a host port and an underlay port that records fault settings.
private final class RecordingEngine: IdleEngine {
  private struct State {
    var faults: [PortIndex: FaultInjectionRates] = [:]
    var callCount = 0
    var refuses = false
  }

  private let state = Mutex(State())

  var faults: [PortIndex: FaultInjectionRates] { state.withLock(\.faults) }
  var callCount: Int { state.withLock(\.callCount) }
  func refuse() { state.withLock { $0.refuses = true } }

  func setFaults(_ settings: FaultInjectionRates?, port: PortIndex) throws(EngineFailure) {
    let refuses = state.withLock { state in
      state.callCount += 1
      if !state.refuses { state.faults[port] = settings }
      return state.refuses
    }
    if refuses { throw EngineFailure("worker 0 does not answer") }
  }

  func status(of port: PortIndex) -> PortStatus? {
    guard port.number < 2 else { return nil }
    return PortStatus(
      mode: .generic, reason: "", programIdentifier: 1, zeroCopy: false, queueCount: 1,
      faults: faults[port])
  }
}

/// Records each log event as a line: level, message, and metadata values sorted by key.
private final class RecordingLog: LogHandler {
  private let written = Mutex<[String]>([])

  var lines: [String] { written.withLock { $0 } }

  func log(event: LogEvent) {
    let values = (event.metadata ?? [:]).sorted { $0.key < $1.key }.map { "\($0.value)" }
    let line = (["\(event.level)", "\(event.message)"] + values.filter { !$0.isEmpty })
    written.withLock { $0.append(line.joined(separator: " ")) }
  }

  var logLevel: Logger.Level {
    get { .trace }
    set {}
  }

  var metadata: Logger.Metadata {
    get { [:] }
    set {}
  }

  subscript(metadataKey key: String) -> Logger.Metadata.Value? {
    get { nil }
    set {}
  }
}
