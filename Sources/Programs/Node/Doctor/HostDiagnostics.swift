// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import FastPath
internal import Forwarding
internal import FoundationEssentials
internal import Glibc
internal import HostAPI
internal import HostNetwork
internal import Inet
internal import TOML
internal import Tuning
internal import XDP

/// weftd's part of `weft doctor`: the `HostFacts` checks plus the prerequisites for starting a
/// daemon.
package struct HostDiagnostics {
  /// The required capabilities and their bit numbers. `CAP_SYS_ADMIN` covers BPF.
  private static let capabilities: KeyValuePairs<String, Int> = [
    "CAP_NET_BIND_SERVICE": 10, "CAP_NET_BROADCAST": 11, "CAP_NET_ADMIN": 12, "CAP_NET_RAW": 13,
    "CAP_SYS_PTRACE": 19, "CAP_SYS_ADMIN": 21,
  ]
  private static let lockingCapability: Int = 14

  private let machine: SystemInfo
  /// The results of the checks run so far.
  private var found: [HostCheckResult] = []

  /// `bpf()` asks for capabilities in the initial user namespace, which maps all 2³² - 1 user IDs.
  package static var userNamespaceProblem: String? {
    guard let mapping: [String] = SystemFiles().lines(of: "/proc/self/uid_map").first,
      mapping != ["0", "0", "4294967295"]
    else { return nil }
    return
      "this is a user namespace, such as an unprivileged LXC container, where even root cannot "
      + "load BPF programs; use a virtual machine, a privileged container or the host"
  }

  /// Checks the host against the configuration file at `path`.
  static func findings(of path: String) throws -> [HostCheckResult] {
    var examination = HostDiagnostics(machine: try SystemInfo())
    try examination.run(ConfigurationLoader(path: path, machine: examination.machine))
    return examination.found
  }

  /// Runs the checks inside the daemon, without the probes that create interfaces and programs.
  static func findings(
    inDaemonWith file: ConfigurationLoader, workerCores: [Int]
  ) throws -> [HostCheckResult] {
    var examination = HostDiagnostics(machine: try SystemInfo())
    try examination.run(file, daemonCores: workerCores)
    return examination.found
  }

  private mutating func run(_ file: ConfigurationLoader, daemonCores: [Int]? = nil) throws {
    let configuration: Configuration = try read(file)
    let underlay: Configuration.Underlay = configuration.underlay
    let cores: [Int] = daemonCores ?? configuration.workerCores(on: machine)
    let facts = HostFacts(configuration, workerCount: cores.count, wallClock: time(nil))
    // The defaults that replace an unparsable file say nothing about its interface.
    let isParsed: Bool = (try? Configuration.load(path: file.path)) != nil
    found += facts.findings.filter { isParsed || $0.check != .interface }
    found += DPDKHostCheck(configuration, on: machine, isServed: DaemonLock.isTaken).findings
    if configuration.workers.idle == .spin || !configuration.dpdkDevices.isEmpty {
      let isOnXDP: Bool = underlay.mode == .xdp || configuration.datapath == .engine
      let tuning = TuningCheck(
        pollers: cores, on: machine, interface: isOnXDP ? facts.interface?.name : nil)
      found += configuration.dpdkDevices.isEmpty ? tuning.findings : tuning.findingsBesidePlacement
    }
    if daemonCores == nil {
      if let problem: String = Self.userNamespaceProblem { return add(.kernel, .problem, problem) }
      tryFeatures(
        needsFilter: configuration.firewall.isEnabled,
        needsXDP: underlay.mode == .xdp || configuration.datapath == .engine
          || TCPrograms.lack != nil)
    }
    if configuration.datapath != .engine { tryFastPath() }
    checkForwarding()
    guard !DaemonLock.isTaken else { return add(.ports, .ok, "bound by weftd") }
    if let link = machine.links.first(where: { $0.isNamed(underlay.interface) }),
      link.program != nil, configuration.datapath == .engine || underlay.mode == .xdp
    {
      add(
        .interface, .note, "\(link.name) has another XDP program, so kernel sockets are used",
        "stop its owner; `ip link show \(link.name)` shows the program")
    }
    if configuration.datapath != .engine { findEarlierPrograms(at: facts.interface?.name) }
    for port in facts.ports { findOwner(of: port, at: configuration.mesh.listenAddress) }
    checkLimits(workers: cores.count, bytes: cores.count * configuration.workers.frames * 4096)
  }

  private mutating func add(
    _ check: HostCheckResult.Check, _ level: HostCheckResult.Level, _ text: String,
    _ advice: String = ""
  ) { found.append(HostCheckResult(check, level, text, advice: advice)) }

  /// Loads the configuration, falling back to defaults so that the other checks still run.
  private mutating func read(_ file: ConfigurationLoader) throws -> Configuration {
    let path: String = file.path
    do throws(DaemonError) {
      let configuration: Configuration = try file.read(isServed: true, waits: false)
      for remark in configuration.remarks { add(.configuration, .note, remark.description) }
      if let blocker = AllocationOptions(configuration, routes: machine.routes)?.blocker {
        add(.configuration, .problem, blocker)
      }
      if found.isEmpty { add(.configuration, .ok, path) }
      found += MeshSecurityCheck.findings(
        configuration, addresses: machine.underlayAddresses.flatMap(\.value))
      return configuration
    } catch {
      for line in error.description.split(separator: "\n") {
        add(.configuration, .problem, String(line))
      }
    }
    return try (try? Configuration.load(path: path)) ?? .parse(text: "[mesh]", file: path)
  }

  private mutating func tryFeatures(needsFilter: Bool, needsXDP: Bool) {
    var working: [String] = []
    func attempt(_ name: String, _ option: String, isNeeded: Bool = true, _ work: () throws -> Void)
    {
      do {
        try work()
        working.append(name)
      } catch {
        guard isNeeded else {
          return add(.kernel, .note, "no \(name), which this configuration does not need")
        }
        add(.kernel, .problem, "no \(name): \(error)", Self.advice(for: error, option: option))
      }
    }
    attempt("AF_XDP", "CONFIG_XDP_SOCKETS", isNeeded: needsXDP) {
      try KernelFeatureProbes.tryXDPSocket()
    }
    if !working.isEmpty {
      attempt("XDP programs", "CONFIG_BPF_SYSCALL", isNeeded: needsXDP) {
        _ = try XDPProgram(.port)
      }
    }
    attempt("veth pairs", "CONFIG_VETH") { try KernelFeatureProbes.tryPair() }
    if working.count == 3 {
      attempt("shared UMEM", "the AF_XDP of Linux 5.10", isNeeded: needsXDP) {
        try KernelFeatureProbes.tryPair(UMEM.trySharing)
      }
    }
    if needsFilter {
      attempt("nftables", "CONFIG_NF_TABLES") { try KernelFeatureProbes.tryNftables() }
    }
    if !working.isEmpty { add(.kernel, .ok, working.joined(separator: ", ")) }
    if HostFacts.number("net/core/bpf_jit_enable") == 0 {
      add(.kernel, .note, "XDP programs are interpreted", "run: sysctl net.core.bpf_jit_enable=1")
    }
  }

  /// Returns nothing if the error shows no lack in the kernel.
  private static func advice(for error: any Error, option: String) -> String {
    if case ProgramError.permission = error { return "" }
    guard case HostNetworkError.system(let failure) = error else {
      return "use a kernel with \(option)"
    }
    let isLack: Bool = [EOPNOTSUPP, EAFNOSUPPORT, EPROTONOSUPPORT, ENOSYS, EINVAL].contains(
      failure.errno)
    return isLack ? "use a kernel with \(option), and install its modules" : ""
  }

  private mutating func tryFastPath() {
    guard let lack = TCPrograms.lack else { return }
    add(
      .kernel, .note,
      "no fast path, as \(lack): all frames go through the workers, and forwarding stops while "
        + "weftd is down", "upgrade to Linux 5.19 or newer")
  }

  /// Reports tc programs that would run before Weft's. A running daemon reports these itself.
  private mutating func findEarlierPrograms(at name: String?) {
    guard let name, var netlink = try? NetlinkSocket(), let link = try? netlink.link(named: name)
    else { return }
    for program in (try? PrecedingTCProgram.all(at: link.index, named: name, &netlink)) ?? [] {
      add(.interface, .note, program.sentence)
    }
  }

  private mutating func findOwner(of port: HostFacts.Port, at address: UnderlayAddress) {
    guard let socket = port.socket(at: address) else { return add(.ports, .ok, "\(port) is free") }
    if let process = ProcessLookup.owner(ofSocket: socket) {
      let owner: String = "\(ProcessLookup.name(of: process)), process \(process)"
      add(
        .ports, .problem, "\(port) is in use by \(owner)",
        "stop that process, or configure another port")
    } else {
      add(
        .ports, .problem, "\(port) is in use",
        MachineFacts.leftover(at: port.number, among: machine.links.map(\.name))
          ?? "configure another port; `ip -d link show type vxlan` may show the owner")
    }
  }

  /// Only a note, because a VPN client needs no forwarding.
  private mutating func checkForwarding() {
    let tunnels: [String] = IPForwarding.unforwardedTunnels(among: machine.links)
    guard !tunnels.isEmpty else { return }
    add(
      .firewall, .note,
      "Weft enabled IP forwarding only for containers, so this host does not route for "
        + tunnels.joined(separator: ", "),
      "on a VPN gateway, enable forwarding in /etc/sysctl.d and run: sysctl "
        + "net.ipv4.conf.lo.forwarding=1 net.ipv6.conf.lo.forwarding=1")
  }

  /// Checks this process's limits and capabilities. A systemd unit may have different ones.
  private mutating func checkLimits(workers: Int, bytes: Int) {
    let system = SystemFiles()
    let before: Int = found.count
    let files: Int = SystemInfo.raiseOpenFileLimit()
    if let text = Daemon.openFileLimitError(
      limit: files, workers: workers, cores: machine.cores.count)
    {
      add(.limits, .problem, text)
    }
    let held: UInt64 =
      UInt64(system.value(in: "/proc/self/status", after: "CapEff:") ?? "", radix: 16) ?? .max
    let missing: [String] = Self.capabilities.filter { held >> $0.value & 1 == 0 }.map(\.key)
    if !missing.isEmpty {
      add(.limits, .problem, "no \(missing.joined(separator: ", "))", "grant that to weftd")
    }
    if geteuid() == 0, missing.isEmpty,
      !FileManager.default.isWritableFile(atPath: "/proc/sys/net/ipv4/ip_forward")
    {
      add(
        .limits, .problem, "/proc/sys/net is read-only, so weftd cannot set its interfaces up",
        "mount it read-write: in Docker with --privileged, in systemd-nspawn with "
          + "SYSTEMD_NSPAWN_API_VFS_WRITABLE=network")
    }
    let need: String = "frame buffers need \(bytes >> 20) MiB"
    if held >> Self.lockingCapability & 1 == 0,
      let limit = system.value(in: "/proc/self/limits", after: "Max", "locked", "memory"),
      let locked = Int(limit), locked < bytes
    {
      add(
        .limits, .problem, "\(need), and \(locked >> 20) MiB may be locked",
        "grant CAP_IPC_LOCK, or raise the limit (LimitMEMLOCK=, ulimit -l)")
    }
    let available: String? = system.value(in: "/proc/meminfo", after: "MemAvailable:")
    if let free = Int(available ?? ""), free < bytes >> 10 {
      add(.limits, .problem, "\(need), and \(free >> 10) MiB are free", "lower workers.frames")
    }
    if found.count == before { add(.limits, .ok, "\(files) open files; \(need)") }
  }
}
