// SPDX-License-Identifier: Apache-2.0

package import Config
internal import ControlPlane
internal import FoundationEssentials
package import HostNetwork
internal import Inet
internal import TOML
internal import Tuning

/// A configuration file, and the cores that it may name.
package struct ConfigurationFile: Sendable {
  private let path: String
  /// Those of the process's start, as later it keeps to the ones that the workers leave it, and the
  /// isolated ones.
  private let cores: [Int]

  /// Names the file for a machine as it was found at start.
  package init(path: String, machine: SystemInfo) {
    self.path = path
    cores = machine.cores + SystemFiles().isolatedCores
  }

  /// Reads and checks the file against the machine as it is now.
  ///
  /// A daemon that serves already names its ports: whoever else receives there is no reason to
  /// refuse it other changes. `isServed` if another one serves this host, which has the ports of
  /// the file, most likely, and is told of elsewhere. Interfaces and addresses that are missing are
  /// mistakes unless the daemon `waits` for them. The error's description has a line for each
  /// mistake.
  package func read(
    whileServing ports: Set<UInt16> = [], isServed: Bool = false, waits: Bool = true
  ) throws(DaemonError) -> Configuration {
    let machine: SystemInfo
    do { machine = try SystemInfo() } catch { throw DaemonError(.failed, error.description) }
    var facts = MachineFacts(machine)
    facts.cores = Set(cores)
    // A killed daemon's tunnel sockets last a moment longer, and its successor closes them.
    let hasLeftovers: Bool = ports.isEmpty && facts.interfaces.contains("weft-gate")
    facts.udpReceivers.removeAll { isServed || hasLeftovers || ports.contains($0.port) }
    do {
      return try Configuration.load(
        path: path, against: facts, environment: ProcessInfo.processInfo.environment, waits: waits)
    } catch {
      throw DaemonError(.configuration, "\(error)")
    }
  }
}

extension MachineFacts {
  /// What was found on this machine.
  init(_ machine: SystemInfo) {
    self.init(
      cores: Set(machine.cores), interfaces: machine.links.map(\.name),
      addresses: machine.addresses,
      udpReceivers: machine.udpReceivers.map { SocketAddress($0.address, port: $0.port) })
    let masters = Dictionary(machine.links.map { ($0.index, $0) }) { first, _ in first }
    routes = machine.routes
    underlayAddresses = machine.underlayAddresses
    for link in machine.links {
      for name in link.otherNames { otherNames[name] = link.name }
      blockers[link.name] = UnderlayModeSelector.blocker(toXDPOn: link)
      let master = link.masterIndex.flatMap { masters[$0] }
      owners[link.name] = master.flatMap { MasterInterface(kind: $0.kind, name: $0.name) }
    }
  }
}

extension Configuration.Underlay {
  /// The interface's queue count; nil if the interface is missing or the mode excludes AF_XDP.
  func queueCount(on machine: SystemInfo) -> Int? {
    self.mode == .socket || self.mode.isTapped ? nil : self.interface.flatMap(machine.queueCount)
  }
}
