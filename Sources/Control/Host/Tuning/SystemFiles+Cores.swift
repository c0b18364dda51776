// SPDX-License-Identifier: Apache-2.0

/// Which cores are bad choices for a worker.
extension SystemFiles {
  /// The cores that the host keeps quiet for some program. They can be in the affinity mask
  /// nevertheless, as in a container, and `nohz_full` also slows a worker's system calls.
  package var reservedCores: Set<Int> {
    Set(isolatedCores + cores("/sys/devices/system/cpu/nohz_full"))
      .union(cores("/sys/fs/cgroup/cpuset.cpus.isolated"))
  }

  /// Returns the little or efficiency cores. Cores of one kind differ by some percent.
  package func slowCores(among candidates: [Int]) -> Set<Int> {
    // Intel's hybrid processors report equal capacities if they have SMT.
    var slow = Set(cores("/sys/devices/cpu_atom/cpus"))
    for file in ["cpu_capacity", "cpufreq/cpuinfo_max_freq"] where slow.isEmpty {
      let speeds: [Int] = candidates.compactMap {
        number("/sys/devices/system/cpu/cpu\($0)/\(file)")
      }
      guard speeds.count == candidates.count, let most: Int = speeds.max() else { continue }
      slow = Set(zip(candidates, speeds).filter { $1 < most / 20 * 17 }.map(\.0))
    }
    return slow
  }
}
