// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import HostNetwork
internal import Logging
internal import Reports

// Carries out what `ConfiguredPorts` plans, by the steps that a request takes.
extension ControlPlane {
  /// Attaches and detaches until the ports are those of the file.
  ///
  /// Unless it `mayWait` for other hosts, ports whose addresses are to be found are left for
  /// later. So is what fails, such as a port whose namespace is not there yet.
  func followPorts(mayWait: Bool) async {
    guard !ports.isBusy, !isStopping else { return }
    ports.isBusy = true
    defer { ports.isBusy = false }
    let plan = ports.plan(dispatcher.containers.all.mapValues(\.interface.record))
    for index in plan.detach {
      let name = dispatcher.containers.interfaceName(of: index)
      do throws(ControlPlaneError) {
        _ = try dispatcher.detach([], at: index)
        surroundings.logger.info("detached", metadata: ["interface": "\(name)"])
      } catch {
        surroundings.logger.error(
          "port", metadata: ["interface": "\(name)", "problem": "\(error)"])
      }
    }
    for (index, port) in plan.introduce { introduce(port, at: index) }
    settle()
    for port in plan.attach where (mayWait || !port.mayWait) && ports.wants(port) {
      do throws(ControlPlaneError) {
        let report = try await attach(port.valid, asked: port.request.addresses)
        if let index = dispatcher.containers.port(behind: report.hostInterface) {
          introduce(port, at: index)
        }
        settle()
      } catch {
        guard !isStopping else { return }
        guard ports.note(port, failure: error) else { continue }
        surroundings.logger.error(
          "port", metadata: ["place": "\(port.key.path)", "problem": "\(error)"])
      }
    }
  }

  /// Begins to follow the file's ports if there is something to do; due each second.
  func lookAtPorts() {
    guard !ports.isBusy, ports.isDue || !ports.isEmpty else { return }
    ports.note(
      attachedCount: dispatcher.containers.all.values.count { $0.interface.record.isConfigured })
    if ports.isDue { Task { await followPorts(mayWait: true) } }
  }

  /// Gives an attachment its section's names and labels, and takes others away.
  private func introduce(_ port: ConfiguredPorts.Port, at index: PortIndex) {
    ports.note(port, failure: nil)
    guard !isStopping, port.valid.vlan == nil, let report = dispatcher.containers.report(of: index)
    else { return }
    do throws(ControlPlaneError) {
      try dispatcher.giveNames(port.request.names, to: report, isReplacing: true)
    } catch {
      surroundings.logger.warning(
        "no name", metadata: ["interface": "\(report.hostInterface)", "problem": "\(error)"])
    }
    dispatcher.pass(.introduced(index, Badge(labels: port.request.labels ?? [:])))
  }
}
