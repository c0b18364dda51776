// SPDX-License-Identifier: Apache-2.0

internal import Components
package import Config
internal import FoundationEssentials
internal import HostComponents
package import HostNetwork
internal import Inet
internal import Membership
internal import MeshAPI
internal import TOML
internal import Tuning

/// Loads the daemon's configuration file and validates it against the host.
package struct ConfigurationLoader: Sendable {
  let path: String
  let machineAtStart: SystemInfo
  /// The usable cores: isolated ones plus the affinity mask from before the daemon narrowed it.
  private let cores: [Int]

  /// `machine` must be the host's state at start-up.
  package init(path: String, machine: SystemInfo) {
    self.path = path
    machineAtStart = machine
    cores = machine.cores + SystemFiles().isolatedCores
  }

  /// Reads the file and validates it against the current host state. The error has one line per
  /// problem.
  ///
  /// UDP port conflicts are ignored for `ports`, which this daemon already uses, and for all ports
  /// if another daemon is running (`isServed`). Missing interfaces and addresses are errors unless
  /// `waits` is true. A `copy` is read in place of the files.
  package func read(
    copy: ConfigurationCopy? = nil, whileServing ports: Set<UInt16> = [], isServed: Bool = false,
    waits: Bool = true, running: Configuration? = nil
  ) throws(DaemonError) -> Configuration {
    let machine: SystemInfo
    do { machine = try SystemInfo() } catch { throw DaemonError(.failed, error.description) }
    var facts = MachineFacts(machine)
    facts.cores = Set(cores)
    // A killed daemon's tunnel sockets linger until the new daemon closes them.
    let hasLeftovers: Bool = ports.isEmpty && facts.interfaces.contains("weft-gate")
    facts.udpReceivers.removeAll { isServed || hasLeftovers || ports.contains($0.port) }
    let configuration: Configuration
    do {
      configuration = try Configuration.load(
        path: path, copy: copy, against: facts, environment: ProcessInfo.processInfo.environment,
        waits: waits, running: running,
        chooseUnderlay: { AutomaticUnderlay($0).interface(on: machine) },
        clusterSettings: { try KeyDirectory($0)?.check(configuredName: $0.name).values ?? [:] })
    } catch {
      throw DaemonError(invalid: error)
    }
    try checkNotOpened(configuration)
    return configuration
  }

  /// Refuses an open mesh beside a member's keys, as after the file was lost or reinstalled.
  private func checkNotOpened(_ configuration: Configuration) throws(DaemonError) {
    let keys: String = URL(filePath: path).deletingLastPathComponent().path + "/keys"
    guard configuration.isOpenByDefault,
      FileManager.default.fileExists(atPath: "\(keys)/\(KeyFiles.membership)")
    else { return }
    throw DaemonError(
      .configuration,
      "\(path): this host is a member of a cluster, but the file names no keys, so any host could "
        + "connect: restore the host's own file, or run 'weft launch --force' to write one with "
        + "the keys in \(keys); for an open mesh, set mesh.accept_open_peers = true")
  }
}

extension MachineFacts {
  init(_ machine: SystemInfo) {
    self.init(
      cores: Set(machine.cores), interfaces: machine.links.map(\.name),
      addresses: machine.addresses,
      udpReceivers: machine.udpReceivers)
    let masters = Dictionary(machine.links.map { ($0.index, $0) }) { first, _ in first }
    routes = machine.routes
    underlayAddresses = machine.underlayAddresses
    for link in machine.links {
      for name in link.otherNames { otherNames[name] = link.name }
      shapers[link.name] = machine.shapers[link.index]
      blockers[link.name] = UnderlayModeSelector.blocker(toXDPOn: link, isGeneric: true)
      nativeBlockers[link.name] = UnderlayModeSelector.blocker(toXDPOn: link, isGeneric: false)
      let master = link.masterIndex.flatMap { masters[$0] }
      owners[link.name] = master.flatMap { MasterInterface(kind: $0.kind, name: $0.name) }
    }
  }
}

extension Configuration {
  /// The cores of the workers that run from the start.
  func workerCores(on machine: SystemInfo) -> [Int] { WorkerPlan(self, on: machine).initialCores }
}
