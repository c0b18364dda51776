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
package struct DPDKHostCheck {
  let configuration: Configuration
  var files = SystemFiles()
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
  var findings: [HostCheckResult] {
    guard !devices.isEmpty else { return [] }
    let ofDevices: [HostCheckResult] = devices.flatMap { device in
      device.pciAddress.map(findings(ofNICAt:)) ?? findings(ofVirtual: device)
    }
    // Many ports lack the same package.
    var found: [HostCheckResult] = [library]
    for finding in ofDevices where !found.contains(finding) { found.append(finding) }
    return found + hugePageFindings + lockedMemoryFindings + coreFindings
  }

  var devices: [DPDKDevice] { configuration.dpdkDevices }
  /// Those of `devices` that are on the PCI bus.
  var nics: [PCIDevice] {
    devices.compactMap { $0.pciAddress.flatMap { PCIDevice($0, in: files) } }.filter(\.isNIC)
  }
  var use: InterfaceUsageCheck { InterfaceUsageCheck(files: files, addresses: addresses) }

  func problem(_ text: String, _ advice: String) -> HostCheckResult {
    HostCheckResult(.dpdk, .problem, text, advice: advice)
  }

  func note(_ text: String, _ advice: String) -> HostCheckResult {
    HostCheckResult(.dpdk, .note, text, advice: advice)
  }

  /// Says that the package of one of DPDK's drivers is missing, if it is.
  func missing(_ driver: String?) -> [HostCheckResult] {
    guard let driver, let package = PollModeDrivers(files: files).missingPackage(for: driver)
    else { return [] }
    return [problem("DPDK's driver net_\(driver) is not installed", "run: apt install \(package)")]
  }

  private var library: HostCheckResult {
    if files.exists(libraryPath) { return HostCheckResult(.dpdk, .ok, libraryPath) }
    return problem(
      "the library for DPDK is not installed: there is no \(libraryPath)",
      "run: apt install weft-dpdk, or the package built by `make deb`")
  }

  private func findings(ofVirtual device: DPDKDevice) -> [HostCheckResult] {
    let driver: String? = PollModeDrivers.driver(forVirtualDevice: device.name)
    var found: [HostCheckResult] = missing(driver)
    if let socket = device.listeningPath { found += blockers(toServingAt: socket) }
    if driver == "af_xdp", let reason = device["iface"].flatMap(use.of(interface:)) {
      found.append(
        note(
          "\(device.name) takes all frames of its queues, which may cut this host off: \(reason)",
          "underlay.mode = \"xdp\" takes only those of the overlay"))
    }
    return found
  }

  private func blockers(toServingAt socket: String) -> [HostCheckResult] {
    let directory: String = "/" + socket.split(separator: "/").dropLast().joined(separator: "/")
    if !files.exists(directory) {
      return [problem("the directory of \(socket) is missing", "run: mkdir -p \(directory)")]
    }
    guard files.exists(socket), !files.isSocket(socket) else { return [] }
    return [problem("\(socket) exists and is not a socket", "choose another path")]
  }
}

extension DPDKHostCheck {
  /// For a weftd that is started from this process.
  package init(_ configuration: Configuration, on machine: SystemInfo, isServed: Bool) {
    let files = SystemFiles()
    let queues: Int? = configuration.underlay.queueCount(on: machine)
    self.init(
      configuration: configuration, files: files,
      cores: Set(machine.cores + files.isolatedCores).sorted(),
      workerCores: configuration.workers.cores
        ?? Daemon.defaultCores(of: machine.cores, queueCount: queues),
      addresses: machine.addresses, libraryPath: Engine.dpdkLibraryPath, isServed: isServed)
  }

  /// The notes, as lines of `weftd --check`; throws them with the problems if there are any.
  package func remarks() throws(DaemonError) -> [String] {
    let found: [HostCheckResult] = findings.filter { $0.level != .ok }
    let lines: [String] = found.map { "\(configuration.file): dpdk: \($0.sentence)" }
    guard found.contains(where: { $0.level == .problem }) else { return lines }
    throw DaemonError(.configuration, lines.joined(separator: "\n"))
  }
}
