// SPDX-License-Identifier: Apache-2.0

internal import Config
internal import HostAPI
internal import Tuning

extension DPDKHostCheck {
  private static let nodes: String = "/sys/devices/system/node"

  /// Checks for enough free huge pages, overall and on each NIC's NUMA node.
  var hugePageFindings: [HostCheckResult] {
    let physical: PCIDevice? = nics.first(where: \.isWithoutIOMMU)
    let wantsHugePages: Bool? = configuration.dpdk.usesHugePages
    if wantsHugePages == false {
      guard let physical else { return [] }
      return [
        problem(
          "without an IOMMU \(physical.address) needs huge pages",
          "remove dpdk.huge_pages = false"
        )
      ]
    }
    // A running daemon has already consumed its pages.
    guard !isServed else { return [] }
    let isNeeded: Bool = wantsHugePages == true || physical != nil
    let everywhere: String = "/sys/kernel/mm"
    let free: Int = freeMebibytes(below: everywhere)
    let near: [String] =
      hasSeveralNodes ? Set(nics.compactMap(\.node)).sorted().map { "\($0)" } : []
    guard free >= memory else {
      let text: String = "\(free) MiB of huge pages are free, and DPDK needs \(memory) MiB"
      let advice: String = reservation(below: near.first.map { "\(Self.nodes)/node\($0)" })
      if isNeeded { return [problem(text, advice)] }
      return nics.isEmpty ? [] : [note("\(text); small pages reduce NIC throughput", advice)]
    }
    let far: [HostCheckResult] = near.compactMap { node in
      let directory: String = "\(Self.nodes)/node\(node)"
      let free: Int = freeMebibytes(below: directory)
      guard free < memory else { return nil }
      return note(
        "NUMA node \(node), which has a NIC, has \(free) MiB of free huge pages, and DPDK needs "
          + "\(memory) MiB", reservation(below: directory))
    }
    return far.isEmpty ? [HostCheckResult(.dpdk, .ok, "\(free) MiB of huge pages are free")] : far
  }

  /// Checks that a daemon started from this process can lock the memory that VFIO maps.
  var lockedMemoryFindings: [HostCheckResult] {
    let (status, lockingCapability): (String, UInt64) = ("/proc/self/status", 1 << 14)
    let needed: Int = memory + frameMebibytes
    guard nics.contains(where: \.isOnVFIO), files.value(in: status, after: "Uid:") == "0",
      let held = files.value(in: status, after: "CapEff:").flatMap({ UInt64($0, radix: 16) }),
      held & lockingCapability == 0,
      let limit = files.value(in: "/proc/self/limits", after: "Max", "locked", "memory")
        .flatMap({ Int($0) }), limit >> 20 < needed
    else { return [] }
    return [
      problem(
        "vfio locks \(needed) MiB, and \(limit >> 20) MiB may be locked",
        "grant CAP_IPC_LOCK, or raise the limit (LimitMEMLOCK=infinity, ulimit -l unlimited)")
    ]
  }

  /// Checks that workers have dedicated cores on each NIC's NUMA node.
  var coreFindings: [HostCheckResult] {
    CPUPlacementCheck(pollers: workerCores, cores: cores, files: files, check: .dpdk)
      .findings(near: nics.compactMap { nic in nic.node.map { (nic.address, $0) } })
  }

  /// DPDK's memory requirement in MiB. The default mirrors `needs_of` in `dpdk/eal.c`.
  private var memory: Int {
    let physical: [String] = nics.filter(\.isWithoutIOMMU).map(\.address)
    let others: [DPDKDevice] = devices.filter { !$0.isVhost }
    let guestCount: Int = devices.count - others.count
    let ofWorker: Int = others.reduce(2 + configuration.workers.frames / 4096) { sum, device in
      let copies: Bool =
        device.pciAddress.map { physical.contains($0) || !configuration.dpdk.allowsZeroCopy }
        ?? true
      return sum + (copies ? 8 : 2) + (configuration.underlay.bondMembers.contains(device) ? 8 : 0)
    }
    return configuration.dpdk.memoryMebibytes ?? (25 + guestCount + workerCores.count * ofWorker)
      & ~1
  }

  private var frameMebibytes: Int { workerCores.count * configuration.workers.frames / 256 }

  private var hasSeveralNodes: Bool { files.cores("\(Self.nodes)/online").count > 1 }

  /// Sums the free huge pages of all sizes, from directories like `hugepages-2048kB`.
  private func freeMebibytes(below directory: String) -> Int {
    files.entries(of: "\(directory)/hugepages").reduce(0) { sum, name in
      let size: Int = Int(name.filter(\.isNumber)) ?? 0
      func count(_ kind: String) -> Int {
        files.number("\(directory)/hugepages/\(name)/\(kind)_hugepages") ?? 0
      }
      // Exclude reserved pages and include the overcommit allowance.
      let pages: Int =
        max(0, count("free") - count("resv")) + max(0, count("nr_overcommit") - count("surplus"))
      return sum + pages * size / 1024
    }
  }

  /// Returns the command that reserves the missing huge pages, optionally on one NUMA node.
  private func reservation(below node: String?) -> String {
    let directory: String = node ?? "/sys/kernel/mm"
    let file: String = "\(directory)/hugepages/hugepages-2048kB/nr_hugepages"
    let lacking: Int = memory - freeMebibytes(below: directory)
    return "run: echo \((files.number(file) ?? 0) + (lacking + 1) / 2) > \(file)"
  }
}
