// SPDX-License-Identifier: Apache-2.0

import Config
import HostAPI
import Logging
import Synchronization
import TOML
import Testing

@testable import Node

@Suite struct ConfigurationReloaderTests {
  /// Fake reloader dependencies that supply the file and record logs and applied configurations.
  private final class World: Sendable {
    let file: Mutex<Result<Configuration, DaemonError>>
    let lines = Mutex<[String]>([])
    let applied = Mutex<[Configuration]>([])
    /// The running configuration's UDP ports at each read.
    let served = Mutex<[Set<UInt16>]>([])
    let threshold = LogThreshold(.info)

    init(_ configuration: Configuration) { file = Mutex(.success(configuration)) }

    func write(_ text: String) {
      let result = Result { () throws(DaemonError) in
        do throws(ConfigurationErrors) {
          return try Configuration.parse(text: text, file: "x.toml")
        } catch {
          throw DaemonError(.configuration, "\(error)")
        }
      }
      file.withLock { $0 = result }
    }

    var reloader: ConfigurationReloader {
      let logger = Logger(label: "test") { _ in
        LineLogHandler(threshold: self.threshold) { line in
          // Strip the timestamp.
          let text = line.split(separator: " ", maxSplits: 1).last.map(String.init) ?? line
          self.lines.withLock { $0.append(text.filter { $0 != "\n" }) }
        }
      }
      return ConfigurationReloader(
        logger: logger, threshold: threshold,
        read: { (running) throws(DaemonError) in
          self.served.withLock { $0.append(running.udpPorts) }
          return try self.file.withLock { $0 }.get()
        },
        apply: { configuration in self.applied.withLock { $0.append(configuration) } })
    }

    var log: [String] { lines.withLock { $0 } }
  }

  private let text = "[underlay]\ninterface = \"eth0\"\n"

  @Test func mistakesAreLoggedOneByOneAndNothingIsApplied() async throws {
    var running = try Configuration.parse(text: text, file: "x.toml")
    let before = running
    let world = World(running)
    world.write(text + "[overlay]\nmtu = 1\n[workers]\nframes = 1000\n[[vtep]]\n")
    await world.reloader.reload(&running)
    #expect(running == before)
    #expect(world.applied.withLock { $0.isEmpty })
    let log = world.log
    #expect(log.count == 5, "\(log)")
    #expect(log.first?.hasPrefix("error configuration problem=\"x.toml:4: overlay.mtu:") == true)
    #expect(log.last == "error not reloaded, everything stays as it was problems=4")
  }

  @Test func reloadableKeysAreAppliedAndTheOthersNamedEachTime() async throws {
    var running = try Configuration.parse(text: text, file: "x.toml")
    let world = World(running)
    world.write(
      text + "vxlan_port = 4790\n[workers]\nframes = 4096\n[overlay]\nmtu = 1400\n")
    let reloader = world.reloader
    await reloader.reload(&running)
    #expect(running.overlay.mtu == 1400 && running.workers.frames == 16384)
    #expect(world.applied.withLock { $0 } == [running])
    let waiting =
      "warning changed keys need a restart of weftd keys=underlay.vxlan_port,workers.frames"
    #expect(world.log == ["notice reloaded changed=overlay.mtu", waiting])
    await reloader.reload(&running)
    #expect(world.log.suffix(2) == ["notice reloaded changed=nothing", waiting])
    world.write(text + "[overlay]\nmtu = 1400\n")
    await reloader.reload(&running)
    #expect(world.log.last == "notice reloaded changed=nothing")
  }

  @Test func portOfTheFirstEndpointIsOurOwnFromThenOn() async throws {
    var running = try Configuration.parse(text: text, file: "x.toml")
    let world = World(running)
    let reloader = world.reloader
    world.write(text + "[[vtep]]\naddress = \"192.0.2.2\"\nvni = 1\n")
    await reloader.reload(&running)
    world.write(text)
    await reloader.reload(&running)
    await reloader.reload(&running)
    #expect(world.served.withLock { $0 } == [[], [4789], []])
  }

  @Test func levelOfTheLogChangesAndTheChangeItselfIsSeen() async throws {
    var running = try Configuration.parse(text: text, file: "x.toml")
    let world = World(running)
    let reloader = world.reloader
    world.write("log_level = \"critical\"\n" + text)
    await reloader.reload(&running)
    #expect(world.log == ["notice reloaded changed=log_level"])
    #expect(world.threshold.level == .critical)
    world.write("log_level = \"trace\"\n" + text)
    await reloader.reload(&running)
    #expect(world.log.count == 2)
    #expect(world.threshold.level == .trace)
  }

  private func coordinator(
    from old: String, to new: String, obstacle: String? = nil
  ) async throws -> (ReloadCoordinator, World) {
    let running = try Configuration.parse(text: old, file: "x.toml")
    let world = World(running)
    world.write(new)
    let coordinator = ReloadCoordinator(running: running, hostName: "edge-1", obstacle: obstacle) {
      throw DaemonError(.failed, "no memory")
    }
    await coordinator.begin(with: world.reloader)
    return (coordinator, world)
  }

  @Test func aDryRunShowsWhatOneOfManyReloadsThenChanges() async throws {
    let networks: String = ["edge", "core"].map {
      "[[network]]\nname = '\($0)'\nhosts = ['\($0)-*']\n"
    }.joined()
    let (reloads, world) = try await coordinator(
      from: "[mesh]\nrekey_seconds = 60", to: "[mesh]\nrekey_seconds = 90\n" + networks)
    let plan: ReloadReport = try await reloads.reload(isDryRun: true)
    #expect(plan.changes.map(\.subject) == ["mesh.rekey_seconds", "network edge"])
    #expect(plan.changes.first?.from == "60" && plan.changes.first?.to == "90")
    #expect(world.applied.withLock { $0.isEmpty })
    var reports: [ReloadReport] = []
    for task in (0..<8).map({ _ in Task { try await reloads.reload(isDryRun: false) } }) {
      reports.append(try await task.value)
    }
    #expect(reports.filter(\.changed) == [plan])
  }

  @Test(arguments: [
    ("[mesh]\n[ipam]\nrange = '10.2.0.0/16'", "ipam.range cannot"), ("# none", "mesh cannot"),
    ("[mesh]\n[store]\npath = '/x.db'", "store.path cannot"), ("\r\n", "x.toml is empty"),
    ("[mesh]\n[api]\nsocket = '/x.sock'", "api.socket cannot"),
    ("[mesh]\nname = '02:00:00:00:00:01'", "mesh.name cannot"),
    ("[mesh]\nrelay = false\nrekey_seconds = 9", "mesh.relay cannot be reloaded, because of this"),
  ])
  func aRefusedReloadChangesNothing(text: String, error: String) async throws {
    let (reloads, world) = try await coordinator(from: "[mesh]", to: text, obstacle: "of this")
    let report: ReloadReport = try await reloads.reload(isDryRun: false)
    #expect(report.errors.first?.hasPrefix(error) == true && !report.changed)
    #expect(world.applied.withLock { $0.isEmpty })
  }

  @Test(arguments: [
    ("name = 'a'", "name = 'b'", []), ("relay = true", "relay = false", []),
    ("10.32.0.5", "10.32.0.6", ["the memif port /run/a.sock is changed"]),
    ("/run/vm.sock", "/run/b.sock", ["the port net_vhost0 is changed"]),
    ("/run/wire.sock", "/run/b.sock", ["the underlay leaves /run/wire.sock"]),
    ("192.0.2.1", "192.0.2.2", ["the underlay's wire0 loses"]),
    ("wire0", "wire1", ["the underlay's wire0 loses"]),
  ])
  func aChangeNamesWhatItCutsOff(old: String, new: String, warnings: [String]) throws {
    let text = """
      [mesh]
      relay = true
      [underlay]
      mode = 'memif'
      memif = '/run/wire.sock'
      interface = 'wire0'
      address = '192.0.2.1/24'
      [[port]]
      memif = '/run/a.sock'
      address = '10.32.0.5/12'
      name = 'a'
      [[port]]
      dpdk = 'net_vhost0,iface=/run/vm.sock'
      address = '10.32.0.9/12'
      """
    let running = try Configuration.parse(text: text, file: "x.toml")
    let next = try Configuration.parse(text: text.replacing(old, with: new), file: "x.toml")
    let found = running.disconnections(by: next)
    #expect(found.count == warnings.count && zip(found, warnings).allSatisfy { $0.hasPrefix($1) })
  }

  @Test(arguments: [
    ("10.32.0.5", "10.32.0.6", ["changed port fw"]), ("'fw'", "'lb'", ["changed port lb"]),
    ("/run/a.sock", "/run/b.sock", ["removed port fw", "added port fw"]),
    ("net_vhost0", "net_vhost1", ["removed port net_vhost0", "added port net_vhost1"]),
    ("192.0.2.7", "192.0.2.8", ["removed vtep 192.0.2.7", "added vtep 192.0.2.8"]),
  ])
  func aChangeNamesItsSection(old: String, new: String, expected: [String]) throws {
    let text = """
      [[vtep]]
      address = '192.0.2.7'
      vni = 1
      [[port]]
      memif = '/run/a.sock'
      address = '10.32.0.5/12'
      name = 'fw'
      [[port]]
      dpdk = 'net_vhost0,iface=/run/vm.sock'
      address = '10.32.0.9/12'
      """
    let running = try Configuration.parse(text: text, file: "x.toml")
    let next = try Configuration.parse(text: text.replacing(old, with: new), file: "x.toml")
    let report = ReloadReport(from: running, to: next, hostName: "a", obstacle: nil)
    #expect(report.changes.map { "\($0.action) \($0.subject) \($0.name ?? "")" } == expected)
  }

  @Test func aFailedHandoverAppliesNoKey() async throws {
    let (reloads, world) = try await coordinator(
      from: "[mesh]", to: "[mesh]\nrelay = false\nrekey_seconds = 9")
    #expect(try await reloads.reload(isDryRun: false).needsHandover)
    #expect(await reloads.progress == ReloadProgress(replacing: false, failure: "no memory"))
    #expect(world.applied.withLock { $0.isEmpty })
    world.write("[mesh]")
    #expect(try await !reloads.reload(isDryRun: false).changed)
    #expect(await reloads.progress.failure == nil)
  }

  @Test func aLoggerThatWasMadeQuieterStaysSo() {
    let threshold = LogThreshold(.info)
    var handler = LineLogHandler(threshold: threshold) { _ in }
    handler.logLevel = .error
    let other = LineLogHandler(threshold: threshold) { _ in }
    #expect(handler.logLevel == .error && other.logLevel == .info)
    threshold.level = .debug
    #expect(handler.logLevel == .error && other.logLevel == .debug)
    threshold.level = .critical
    #expect(handler.logLevel == .critical && other.logLevel == .critical)
  }
}
