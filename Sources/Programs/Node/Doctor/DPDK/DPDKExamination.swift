// SPDX-License-Identifier: Apache-2.0

package import Config
internal import Dataplane
package import HostNetwork
internal import Inet
internal import Reports
internal import Tuning

/// What a host lacks for the devices of DPDK that a file names, for `weft doctor` and
/// `weftd --check`.
///
/// It only reads files: DPDK is not loaded, and nothing is bound. What it cannot know it leaves
/// unsaid, as a problem fails a check, and with it a launch, a reload and an upgrade.
package struct DPDKExamination {
  let configuration: Configuration
  var files: SystemFiles = SystemFiles()
  /// The cores that the file may name, ascending.
  var cores: [Int]
  var workerCores: [Int]
  /// The IPv4 addresses of each interface that has some.
  var addresses: [String: [IPv4Address]] = [:]
  /// Where weftd loads its library from.
  var libraryPath: String
  /// Whether a weftd runs here.
  var isServed: Bool = false

  /// Nothing for a file that names no device of DPDK.
  var findings: [HostFinding] {
    guard !devices.isEmpty else { return [] }
    let ofDevices: [HostFinding] = devices.flatMap { device in
      device.pciAddress.map(findings(ofNICAt:)) ?? findings(ofVirtual: device)
    }
    // Many ports lack the same package.
    var found: [HostFinding] = [library]
    for finding in ofDevices where !found.contains(finding) { found.append(finding) }
    return found + hugePageFindings + lockedMemoryFindings + coreFindings
  }

  var devices: [DPDKDevice] { configuration.dpdkDevices }
  /// Those of `devices` that are on the PCI bus.
  var nics: [PCIDevice] {
    devices.compactMap { $0.pciAddress.flatMap { PCIDevice($0, in: files) } }.filter(\.isNIC)
  }
  var use: InterfaceUse { InterfaceUse(files: files, addresses: addresses) }

  func problem(_ text: String, _ advice: String) -> HostFinding {
    HostFinding(.dpdk, .problem, text, advice: advice)
  }

  func note(_ text: String, _ advice: String) -> HostFinding {
    HostFinding(.dpdk, .note, text, advice: advice)
  }

  /// Says that the package of one of DPDK's drivers is missing, if it is.
  func missing(_ driver: String?) -> [HostFinding] {
    guard let driver, let package = PollModeDrivers(files: files).missingPackage(for: driver)
    else { return [] }
    return [problem("DPDK's driver net_\(driver) is not installed", "run: apt install \(package)")]
  }

  private var library: HostFinding {
    if files.exists(libraryPath) { return HostFinding(.dpdk, .ok, libraryPath) }
    return problem(
      "the library for DPDK is not installed: there is no \(libraryPath)",
      "run: apt install weft-dpdk, or the package built by `make deb`")
  }

  private func findings(ofVirtual device: DPDKDevice) -> [HostFinding] {
    let driver: String? = PollModeDrivers.driver(forVirtualDevice: device.name)
    var found: [HostFinding] = missing(driver)
    if let socket = device.listeningPath { found += obstacles(toServingAt: socket) }
    if driver == "af_xdp", let reason = device["iface"].flatMap(use.of(interface:)) {
      found.append(
        note(
          "\(device.name) takes all frames of its queues, which may cut this host off: \(reason)",
          "underlay.mode = \"xdp\" takes only those of the overlay"))
    }
    return found
  }

  private func obstacles(toServingAt socket: String) -> [HostFinding] {
    let folder: String = "/" + socket.split(separator: "/").dropLast().joined(separator: "/")
    if !files.exists(folder) {
      return [problem("the directory of \(socket) is missing", "run: mkdir -p \(folder)")]
    }
    guard files.exists(socket), !files.isSocket(socket) else { return [] }
    return [problem("\(socket) exists and is not a socket", "choose another path")]
  }
}

extension DPDKExamination {
  /// For a weftd that is started from this process.
  package init(_ configuration: Configuration, on machine: Machine, isServed: Bool) {
    let files: SystemFiles = SystemFiles()
    let queues: Int? = configuration.underlay.queueCount(on: machine)
    self.init(
      configuration: configuration, files: files,
      cores: Set(machine.cores + files.isolatedCores).sorted(),
      workerCores: configuration.workers.cores
        ?? Daemon.usualCores(of: machine.cores, queueCount: queues),
      addresses: machine.addresses, libraryPath: Engine.dpdkLibraryPath, isServed: isServed)
  }

  /// The notes, as lines of `weftd --check`; throws them with the problems if there are any.
  package func remarks() throws(DaemonError) -> [String] {
    let found: [HostFinding] = findings.filter { $0.level != .ok }
    let lines: [String] = found.map { "\(configuration.file): dpdk: \($0.sentence)" }
    guard found.contains(where: { $0.level == .problem }) else { return lines }
    throw DaemonError(.configuration, lines.joined(separator: "\n"))
  }
}
