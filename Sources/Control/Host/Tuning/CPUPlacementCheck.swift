// SPDX-License-Identifier: Apache-2.0

package import HostAPI

/// Checks that polling threads have dedicated cores on their NIC's NUMA node.
package struct CPUPlacementCheck {
  /// The cores of the polling threads.
  let pollers: [Int]
  /// The numbers of all available CPU cores.
  let cores: [Int]
  let files: SystemFiles
  /// The host check under which the results are reported.
  let check: HostCheckResult.Check
  /// Formats the advice for switching to the given cores.
  var choose: ([Int]) -> String = { "set workers.cores = \($0)" }

  private static let nodes: String = "/sys/devices/system/node"

  package init(pollers: [Int], cores: [Int], files: SystemFiles, check: HostCheckResult.Check) {
    (self.pollers, self.cores, self.files, self.check) = (pollers, cores, files, check)
  }

  /// Runs the check for the given NICs and their NUMA nodes.
  package func findings(near nics: [(name: String, node: Int)]) -> [HostCheckResult] {
    var found: [HostCheckResult] = []
    func record(_ text: String, _ advice: String) {
      found.append(HostCheckResult(check, .note, text, advice: advice))
    }
    if Set(pollers).isSuperset(of: cores) {
      record(
        "workers poll on all cores, which leaves none to the control plane and the host",
        cores.count > 1 && check == .dpdk ? choice(among: cores) : moreCores)
    } else if pollers.contains(0) {
      record("a worker polls on core 0, where the kernel does its own work", choice(among: cores))
    }
    for nic in nics where files.cores("\(Self.nodes)/online").count > 1 {
      let near: [Int] = files.cores("\(Self.nodes)/node\(nic.node)/cpulist")
      guard let far = pollers.first(where: { !near.contains($0) }),
        near.contains(where: { $0 != 0 && cores.contains($0) })
      else { continue }
      record(
        "\(nic.name) is on NUMA node \(nic.node), and the worker on core \(far) is not",
        choice(among: near.filter(cores.contains)))
    }
    for core in pollers {
      guard let other = siblings(of: core).first(where: { $0 > core && pollers.contains($0) })
      else { continue }
      record(
        "the workers on cores \(core) and \(other) are threads of one physical core (SMT)",
        "use one thread of each physical core; `lscpu -e` shows them")
      break
    }
    let list: String = pollers.map { "\($0)" }.joined(separator: ", ")
    return found.isEmpty ? [HostCheckResult(check, .ok, "worker cores: \(list)")] : found
  }

  private var moreCores: String {
    cores.count > 1
      ? "poll on fewer cores, or add cores to this host" : "give this host a second core"
  }

  private func siblings(of core: Int) -> [Int] {
    files.cores("/sys/devices/system/cpu/cpu\(core)/topology/thread_siblings_list")
  }

  /// Suggests cores for the pollers, preferring isolated cores and avoiding core 0, SMT siblings
  /// and slow cores.
  func choice(among candidates: [Int]) -> String {
    let others: [Int] = candidates.filter { $0 != 0 }
    let whole: [Int] = others.filter { siblings(of: $0).first ?? $0 == $0 }
    let (usable, isolated): ([Int], [Int]) = (whole.isEmpty ? others : whole, files.isolatedCores)
    let slow: Set<Int> = files.slowCores(among: candidates)
    func rank(_ core: Int) -> Int {
      (isolated.contains(core) ? 0 : 2) + (slow.contains(core) ? 1 : 0)
    }
    let ordered: [Int] = usable.sorted { (rank($0), $0) < (rank($1), $1) }
    return choose(ordered.prefix(min(pollers.count, cores.count - 1)).sorted())
  }
}
