// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Inet
internal import Logging

/// Makes up for restarts that failed because of Weft. Docker tries each restart once.
final class RestartRecovery {
  private static let startingCountMax: Int = 8
  private static let pauseMin: Duration = .seconds(1)
  private static let pauseMax: Duration = .seconds(30)

  private let host: any ContainerHost
  private let agenda: Agenda
  private let inspections: InspectionQueue
  private let driver: String
  private var owed: [String: (facts: ContainerFacts, pause: Duration)] = [:]
  /// The containers that are being started, with the addresses that they ask for.
  private var starting: [String: Set<IPv4Address>] = [:]
  /// The containers that wait for the end of another start.
  private var waiting: Set<String> = []

  init(
    _ host: any ContainerHost, _ agenda: Agenda, _ inspections: InspectionQueue, driver: String
  ) {
    (self.host, self.agenda, self.inspections, self.driver) = (host, agenda, inspections, driver)
  }

  var isEmpty: Bool { owed.isEmpty }

  func isOwed(_ id: String) -> Bool { owed[id] != nil }

  func observe(_ facts: ContainerFacts) {
    let id: String = facts.id
    guard facts.phase == .stopped, blamesWeft(facts), isMeantToRun(facts) else { return forget(id) }
    owed[id] = (facts, owed[id]?.pause ?? Self.pauseMin)
    guard starting[id] == nil, !agenda.isSet(.restart(id)) else { return }
    // Docker's requests would not tell two containers with one wish apart.
    let wishes = Set(facts.endpoints.compactMap(\.wish.address))
    guard starting.count < Self.startingCountMax, starting.values.allSatisfy(wishes.isDisjoint)
    else { return _ = waiting.insert(id) }
    starting[id] = wishes
    agenda.effects.append(.command(.start, id: id))
  }

  /// Tells Docker's restart from a start by hand, whose user has seen the error.
  private func isMeantToRun(_ facts: ContainerFacts) -> Bool {
    guard facts.hasRun, !facts.wasStoppedAfterFailure else { return false }
    return switch facts.restartPolicy {
    case nil: false
    // Docker starts even a stopped container at boot.
    case .always: true
    case .unlessStopped: !facts.wasStoppedByUser
    // A failed start turns the exit code 0 of a finished job into 128.
    case .onFailure: !facts.wasStoppedByUser && facts.exitCode != 128
    }
  }

  /// The exit code tells nothing: after a failed restart it is still the application's.
  private func blamesWeft(_ facts: ContainerFacts) -> Bool {
    guard !facts.startError.isEmpty else { return false }
    var signs: [String] = [
      DockerContainers.refusalPrefix, "stderr: weft: ", "plugin \"\(driver)\"", "/\(driver).sock",
      "%2F\(driver).sock",
    ]
    // The error for a call that was cut off or timed out does not name the driver.
    if facts.proxyEndpoint != nil || facts.endpoints.contains(where: { $0.pool != nil }) {
      signs += ["IpamDriver.", "NetworkDriver.", "Plugin.Activate"]
    }
    return signs.contains { facts.startError.contains($0) }
  }

  func finishStart(of id: String, error: ServiceError?) {
    starting[id] = nil
    if let error, let pause = owed[id]?.pause {
      if pause < Self.pauseMax {
        host.logger.warning(
          "container", metadata: ["container": "\(id)", "problem": "\(error.message)"])
      }
      owed[id]?.pause = min(pause * 2, Self.pauseMax)
      agenda.set(.restart(id), after: pause) { [unowned inspections] in inspections.request(id) }
    } else if error == nil {
      host.logger.notice("started for Docker", metadata: ["container": "\(id)"])
    }
    // A result from before the start would start a container again that has been stopped since.
    inspections.discardRunning(of: id)
    inspections.request(id)
    guard starting.isEmpty else { return }
    for other in exchange(&waiting, with: []).sorted() { inspections.request(other) }
  }

  func forget(_ id: String) {
    owed[id] = nil
    agenda.cancel(.restart(id))
  }

  var problems: [Problem] {
    let all: [ContainerFacts] = owed.values.map(\.facts).sorted { $0.name < $1.name }
    guard let list = all.map(\.name).abridged else { return [] }
    // Until an attempt has failed, Docker's error is out of date.
    guard let first = all.first(where: { owed[$0.id]?.pause != Self.pauseMin }) else {
      return [Problem(.restartPending, "Docker could not restart \(list); weftd is doing that now")]
    }
    return [
      Problem(
        .restartPending,
        "Docker could not restart \(list), and weftd keeps trying (\(first.name): "
          + "\(TextTable.printable(String(first.startError.suffix(400))))); to leave a container "
          + "stopped, run `docker update --restart no` on it")
    ]
  }
}
