// SPDX-License-Identifier: Apache-2.0

import Foundation
import HostAPI
import Testing

@testable import Tuning

/// CPU, interrupt and NIC tuning checks against a fake sysfs and procfs.
@Suite struct TuningCheckTests {
  private static let cpu = "/sys/devices/system/cpu"
  private static let nic = "/sys/class/net/eth0/device"
  private static let tuned = [
    "/proc/stat": "cpu 900 0 100 5000 0 0 0 1", "\(cpu)/isolated": "2-3",
    "\(cpu)/cpu2/cache/index3/shared_cpu_list": "0-3",
    "\(cpu)/cpu3/cpufreq/scaling_governor": "performance",
    "/sys/kernel/mm/transparent_hugepage/enabled": "always [madvise] never",
    "/sys/devices/system/node/online": "0-1", "/sys/devices/system/node/node0/cpulist": "0-3",
    "/sys/devices/system/node/node1/cpulist": "4-7", "\(nic)/numa_node": "0",
    "\(nic)/msi_irqs/40": "msix", "/proc/irq/40/smp_affinity_list": "2",
  ]

  private func notes(
    _ changes: [String: String] = [:], queues: Int = 2, driver: String = "ice"
  )
    throws -> [String]
  {
    let manager = FileManager.default
    let root = manager.temporaryDirectory.path + "/weft-tuning-\(UUID())"
    defer { try? manager.removeItem(atPath: root) }
    for (path, text) in Self.tuned.merging(changes, uniquingKeysWith: { $1 }) {
      let file = URL(filePath: root + path)
      try manager.createDirectory(
        at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
      try Data("\(text)\n".utf8).write(to: file)
    }
    try manager.createSymbolicLink(atPath: root + Self.nic + "/driver", withDestinationPath: driver)
    let placement = CPUPlacementCheck(
      pollers: [2, 3], cores: Array(0..<8), files: SystemFiles(root: root), check: .tuning)
    return TuningCheck(placement, nic: ("eth0", queues)).findings
      .filter { $0.level != .ok }.map(\.sentence)
  }

  @Test func aTunedHostHasNoNotes() throws { #expect(try notes() == []) }

  @Test(arguments: [
    ("/proc/stat", "cpu 800 0 100 5000 0 0 0 100", "taken 10 %"),
    ("\(cpu)/isolated", "", "isolcpus=managed_irq,domain,2,3"),
    ("\(cpu)/cpu2/cache/index3/shared_cpu_list", "0-2", "workers.cores = [1, 2]"),
    ("\(cpu)/cpu2/topology/thread_siblings_list", "2-3", "SMT"),
    ("\(cpu)/cpu3/cpufreq/scaling_governor", "powersave", "cpupower -c 2,3"),
    ("/sys/kernel/mm/transparent_hugepage/enabled", "always madvise [never]", "echo madvise"),
    ("\(nic)/numa_node", "1", "workers.cores = [4, 5]"),
    ("/proc/irq/40/smp_affinity_list", "0-7", "echo 2 > /proc/irq/40/"),
  ])
  func eachLimitIsNamedWithWhatToDo(path: String, text: String, words: String) throws {
    let found = try notes([path: text])
    #expect(found.count == 1 && found[0].contains(words), "\(found)")
  }

  @Test func slowCoresAreSuggestedLast() throws {
    let found = try notes(["\(Self.nic)/numa_node": "1", "/sys/devices/cpu_atom/cpus": "4-5"])
    #expect(found.first?.contains("workers.cores = [6, 7]") == true, "\(found)")
  }

  @Test func queuesAndDriverOfTheNICAreLookedAt() throws {
    #expect(
      try notes(queues: 8) == ["eth0 has 8 queues for 2 cores; run: ethtool -L eth0 combined 2"])
    #expect(try notes(driver: "e1000").first?.contains("zero-copy") == true)
  }
}
