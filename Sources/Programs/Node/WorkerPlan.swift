// SPDX-License-Identifier: Apache-2.0

internal import Config
internal import Dataplane
internal import FastPath
internal import HostAPI
internal import HostNetwork
internal import Posix
internal import Tuning

/// The cores that a daemon's workers use, and how many workers there can be.
struct WorkerPlan: Equatable {
  /// The cores of a fixed number of workers (`Engine.Options.cores`).
  var cores: [Int]
  /// All cores of the process, the best for a worker first.
  var usableCores: [Int]
  /// The most workers, if their number follows the load.
  var ceiling: Int?
  /// The process's CPU quota, in cores.
  var quota: Double?

  var initialCores: [Int] { ceiling == nil ? cores : Array(cores.prefix(1)) }
  var countMax: Int { ceiling ?? cores.count }

  /// `queueCount` is the underlay's number of receive queues.
  init(
    _ configuration: Configuration, cores all: [Int], queueCount: Int?, quota: Double?,
    files: SystemFiles
  ) {
    let mode: UnderlayMode = configuration.underlay.mode
    usableCores = Self.ranked(all, near: configuration.underlay.interface, files)
    // A fixed worker may poll, so it never takes the first core, where the kernel works.
    let firstLast: [Int] = usableCores.filter { $0 != all.first } + all.prefix(1)
    let fixed: [Int] =
      configuration.workers.cores
      ?? Self.defaultCores(
        of: firstLast, queueCount: mode == .socket || mode.isTapped ? nil : queueCount)
    (cores, self.quota) = (fixed, quota)
    guard configuration.workers.cores == nil, configuration.datapath != .engine,
      mode == .automatic, TCPrograms.lack == nil
    else { return }
    let byQuota = Int(min(quota?.rounded(.up) ?? .infinity, Double(Engine.workerCountMax)))
    let most: Int = max(min(all.count - 1, byQuota), 1)
    (cores, ceiling) = (Array(usableCores.prefix(min(fixed.count, most))), most > 1 ? most : nil)
  }

  init(_ configuration: Configuration, on machine: SystemInfo) {
    self.init(
      configuration, cores: machine.cores,
      queueCount: configuration.underlay.interface.flatMap(machine.queueCount),
      quota: CPUQuota.cores { Files.text($0, limit: 1 << 16) }, files: SystemFiles())
  }

  /// Returns the default cores of a fixed number of workers: all but the last, and at least one.
  ///
  /// `queueCount` is the underlay's, or nil if it cannot use AF_XDP. A worker without a queue would
  /// have to hand off its frames, at the cost of a copy.
  static func defaultCores(of ranked: [Int], queueCount: Int?) -> [Int] {
    let others = ranked.count > 1 ? ranked.dropLast() : ranked[...]
    let countMax = max(queueCount ?? WorkersSchema.socketWorkerCountMax, 1)
    return Array(others.prefix(min(countMax, Engine.workerCountMax)))
  }

  /// Orders the cores by these criteria, each before the next: not set aside for other programs,
  /// fast, on the NIC's NUMA node, and not the SMT sibling of a lower core. The first core comes
  /// last among its kind, because the kernel and the control plane work there.
  private static func ranked(_ cores: [Int], near interface: String?, _ files: SystemFiles) -> [Int]
  {
    let near: Set<Int> = interface.map { localCores(of: $0, files) } ?? []
    var reserved: Set<Int> = files.reservedCores
    // The first core is then the only one for housekeeping.
    if reserved.isSuperset(of: cores.dropFirst()) { reserved = [] }
    let slow: Set<Int> = files.slowCores(among: cores)
    let ranks: [(rank: Int, core: Int)] = cores.map { core in
      let isSibling: Bool =
        files.cores("/sys/devices/system/cpu/cpu\(core)/topology/thread_siblings_list")
        .contains { $0 < core && cores.contains($0) }
      let flaws: [Bool] = [
        reserved.contains(core), slow.contains(core), core == cores.first, !near.contains(core),
        isSibling,
      ]
      return (flaws.reduce(0) { 2 * $0 + ($1 ? 1 : 0) }, core)
    }
    return ranks.sorted(by: <).map(\.core)
  }

  /// Returns the cores near a NIC, or near the NICs below a bridge, bond or VLAN.
  private static func localCores(of interface: String, _ files: SystemFiles) -> Set<Int> {
    let folder: String = "/sys/class/net/\(interface)"
    return files.entries(of: folder).filter { $0.hasPrefix("lower_") }
      .reduce(Set(files.cores("\(folder)/device/local_cpulist"))) {
        $0.union(localCores(of: String($1.dropFirst("lower_".count)), files))
      }
  }
}
