// SPDX-License-Identifier: Apache-2.0

package import HostAPI
package import HostNetwork

/// Checks the host settings that slow down polling threads (docs/how-to/tuning.md), for `weft
/// doctor` and `pktbench doctor`.
package struct TuningCheck {
  private let placement: CPUPlacementCheck
  /// The NIC used with AF_XDP, if any, and its RX queue count if known.
  private let nic: (name: String, queueCount: Int?)?

  private var files: SystemFiles { placement.files }
  private var pollers: [Int] { placement.pollers }
  private var list: String { pollers.map { "\($0)" }.joined(separator: ",") }

  /// The fraction of steal time at which measurements are affected.
  private static let stealMax: Double = 0.01
  /// The drivers that support zero-copy AF_XDP in Linux 6.18.
  private static let zeroCopyDrivers: Set<String> = [
    "gve", "i40e", "ice", "idpf", "igb", "igc", "ixgbe", "mlx5_core", "nfp", "virtio_net",
  ]

  /// `choose` overrides the default advice to set `workers.cores`.
  package init(
    pollers: [Int], on machine: SystemInfo, interface: String?, choose: (([Int]) -> String)? = nil
  ) {
    let files = SystemFiles()
    var placement = CPUPlacementCheck(
      pollers: pollers, cores: Set(machine.cores + files.isolatedCores).sorted(), files: files,
      check: .tuning)
    if let choose { placement.choose = choose }
    self.init(placement, nic: interface.map { ($0, machine.queueCount(of: $0)) })
  }

  init(_ placement: CPUPlacementCheck, nic: (name: String, queueCount: Int?)?) {
    (self.placement, self.nic) = (placement, nic)
  }

  package var findings: [HostCheckResult] {
    let node: Int? = device.flatMap { files.number("\($0)/numa_node") }.flatMap {
      $0 < 0 ? nil : $0
    }
    let near: [(name: String, node: Int)] =
      nic.flatMap { nic in node.map { [(nic.name, $0)] } } ?? []
    return placement.findings(near: near) + findingsBesidePlacement
  }

  /// The results without CPU placement, which `DPDKHostCheck` also reports.
  package var findingsBesidePlacement: [HostCheckResult] {
    [steal, cache, governor, isolation, hugePages, queues, interrupts, zeroCopy].compactMap(\.self)
  }

  private func ok(_ text: String) -> HostCheckResult { HostCheckResult(.tuning, .ok, text) }

  private func record(_ text: String, _ advice: String) -> HostCheckResult {
    HostCheckResult(.tuning, .note, text, advice: advice)
  }

  private func directory(of core: Int) -> String { "/sys/devices/system/cpu/cpu\(core)" }

  private var steal: HostCheckResult? {
    let ticks: [Double] = (files.lines(of: "/proc/stat").first ?? []).dropFirst().prefix(8)
      .compactMap { UInt64($0).map { Double($0) } }
    guard ticks.count == 8 else { return nil }
    // Exclude idle and iowait: only a runnable CPU accrues steal time.
    let share: Double = ticks[7] / max(1, ticks.reduce(0, +) - ticks[3] - ticks[4])
    guard share >= Self.stealMax else { return ok("hardly any steal time") }
    return record(
      "since boot the hypervisor has taken \(Int(share * 100)) % of the busy time (steal time)",
      "use a machine with dedicated cores; here, trust ratios more than rates")
  }

  private var cache: HostCheckResult? {
    guard pollers.count > 1 else { return nil }
    let near: [Int] = files.cores("\(directory(of: pollers[0]))/cache/index3/shared_cpu_list")
    guard !near.isEmpty else { return nil }
    guard let far = pollers.first(where: { !near.contains($0) }) else {
      return ok("cores \(list) share their last-level cache")
    }
    return record(
      "cores \(pollers[0]) and \(far) share no cache, so frames between them take longer",
      placement.choice(among: near.filter(placement.cores.contains)))
  }

  private var governor: HostCheckResult? {
    let names: [String] = pollers.compactMap {
      files.word("\(directory(of: $0))/cpufreq/scaling_governor")
    }
    guard !names.isEmpty else { return nil }
    guard let other = names.first(where: { $0 != "performance" }) else {
      return ok("the frequency governor is performance")
    }
    return record(
      "the frequency governor is \(other)", "run: cpupower -c \(list) frequency-set -g performance")
  }

  private var isolation: HostCheckResult? {
    guard !Set(files.isolatedCores).isSuperset(of: pollers) else {
      return ok("cores \(list) are isolated")
    }
    let others: [Int] = pollers.filter { $0 != 0 }
    return record(
      "other threads may run on cores \(list), and frames wait or are lost meanwhile",
      others.count < pollers.count
        ? "poll on cores other than 0, and isolate them with isolcpus= on the kernel command line"
        : "add isolcpus=managed_irq,domain,\(list) to the kernel's command line")
  }

  private var hugePages: HostCheckResult? {
    let path: String = "/sys/kernel/mm/transparent_hugepage/enabled"
    guard let words = files.lines(of: path).first else { return nil }
    guard words.contains("[never]") else {
      return ok("transparent huge pages are available for frame buffers")
    }
    return record("transparent huge pages are off", "run: echo madvise > \(path)")
  }

  // MARK: The NIC

  /// The NIC's PCI directory in sysfs. For virtio it is the parent of the interface's device.
  private var device: String? {
    guard let nic else { return nil }
    let own: String = "/sys/class/net/\(nic.name)/device"
    return [own, own + "/.."].first { files.exists("\($0)/numa_node") }
  }

  private var queues: HostCheckResult? {
    guard let nic, let count = nic.queueCount else { return nil }
    guard count != pollers.count else { return ok("\(nic.name) has a queue for each core") }
    return record(
      "\(nic.name) has \(count) queue\(count == 1 ? "" : "s") for \(pollers.count) cores",
      "run: ethtool -L \(nic.name) combined \(pollers.count)")
  }

  private var interrupts: HostCheckResult? {
    guard let nic, let device else { return nil }
    let numbers: [String] = files.entries(of: "\(device)/msi_irqs")
    let loose: [String] = numbers.filter {
      files.cores("/proc/irq/\($0)/smp_affinity_list").count > 1
    }
    guard let first = loose.first else {
      return numbers.isEmpty ? nil : ok("each interrupt of \(nic.name) has one core")
    }
    return record(
      "\(loose.count) of \(numbers.count) interrupts of \(nic.name) may move between cores",
      "stop irqbalance, and pin each queue's interrupt: echo \(pollers[0]) > "
        + "/proc/irq/\(first)/smp_affinity_list")
  }

  private var zeroCopy: HostCheckResult? {
    guard let nic else { return nil }
    let driver: String? = files.name(behind: "/sys/class/net/\(nic.name)/device/driver")
    guard let driver, Self.zeroCopyDrivers.contains(driver) else {
      return record(
        "\(nic.name) (\(driver ?? "a virtual interface")) is not known to have zero-copy AF_XDP",
        "use an Intel or NVIDIA NIC, or DPDK")
    }
    return ok("\(driver) has zero-copy for AF_XDP in current kernels")
  }
}
