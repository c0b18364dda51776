// SPDX-License-Identifier: Apache-2.0

package import Config
internal import Dataplane
internal import HostAPI
package import HostNetwork
internal import Inet
internal import Tuning

/// Checks the host's prerequisites for the configured DPDK devices, for `weft doctor` and `weftd
/// --check`.
///
/// It only reads files; it neither loads DPDK nor binds devices. Uncertain results are not
/// reported, because a problem blocks launch, reload and upgrade.
package struct DPDKHostCheck {
  let configuration: Configuration
  var files = SystemFiles()
  /// The usable cores, in ascending order.
  var cores: [Int]
  var workerCores: [Int]
  /// IPv4 addresses by interface name.
  var addresses: [String: [IPv4Address]] = [:]
  /// The path of Weft's DPDK shared library.
  var libraryPath: String
  /// Whether weftd is running on this host.
  var isServed: Bool = false

  /// Empty if no DPDK device is configured.
  var findings: [HostCheckResult] {
    guard !devices.isEmpty else { return [] }
    let ofDevices: [HostCheckResult] = devices.flatMap { device in
      absence(ofMember: device).map { [$0] }
        ?? device.pciAddress.map(findings(ofNICAt:)) ?? findings(ofVirtual: device)
    }
    // Deduplicate: several ports may need the same package.
    var found: [HostCheckResult] = [library]
    for finding in ofDevices where !found.contains(finding) { found.append(finding) }
    return found + hugePageFindings + lockedMemoryFindings + coreFindings
  }

  var devices: [DPDKDevice] { configuration.dpdkDevices }
  /// The configured devices that are PCI NICs.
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

  /// Reports a poll mode driver whose package is not installed.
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

  /// A failed NIC must not keep weftd from starting on the rest of its bond.
  private func absence(ofMember device: DPDKDevice) -> HostCheckResult? {
    let members: [DPDKDevice] = configuration.underlay.bondMembers
    let absent: [DPDKDevice] = members.filter { member in
      member.pciAddress.map { PCIDevice($0, in: files) == nil } ?? false
    }
    guard absent.contains(device), absent.count < members.count else { return nil }
    return note(
      "there is no PCI device \(device.name), so the bond lacks a member",
      "replace the NIC, or correct underlay.dpdk")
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
  /// Checks on behalf of a weftd started from this process.
  package init(_ configuration: Configuration, on machine: SystemInfo, isServed: Bool) {
    let files = SystemFiles()
    self.init(
      configuration: configuration, files: files,
      cores: Set(machine.cores + files.isolatedCores).sorted(),
      workerCores: configuration.workerCores(on: machine),
      addresses: machine.addresses, libraryPath: Engine.dpdkLibraryPath, isServed: isServed)
  }

  /// Returns the warnings for `weftd --check`. Throws all findings if any is a problem.
  package func remarks() throws(DaemonError) -> [String] {
    let found: [HostCheckResult] = findings.filter { $0.level != .ok }
    let lines: [String] = found.map { "\(configuration.file): dpdk: \($0.sentence)" }
    guard found.contains(where: { $0.level == .problem }) else { return lines }
    throw DaemonError(.configuration, lines.joined(separator: "\n"))
  }
}
