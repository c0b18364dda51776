// SPDX-License-Identifier: Apache-2.0

import APICore
import Foundation

/// The benchmark machine's hardware and its load during the run.
struct MachineReport: Codable, Equatable, Sendable {
  /// The one-minute load average before and after the run.
  struct Load: Codable, Equatable, Sendable {
    var before: Double
    var after: Double
  }

  /// The processor's model as the kernel names it.
  var cpu: String
  /// Cores that are online.
  var cores: Int
  var kernel: String
  /// Bytes of memory.
  var memory: UInt64
  /// Whether this is a virtual machine.
  var hypervisor: Bool
  var loadAverage: Load
  /// The hypervisor's steal time during the run, as a fraction of all CPU time.
  var steal: Double
  /// How long the run took.
  var seconds: Double
  /// Weft's version.
  var weft: String
  /// The CPU frequency, measured after the run.
  var gigahertz: Double?

  enum CodingKeys: String, CodingKey {
    case cpu, cores, kernel, memory, hypervisor
    case loadAverage = "load_average"
    case steal, seconds, weft, gigahertz
  }

  /// The machine and the run in two lines.
  var lines: [String] {
    let gibibytes = String(format: "%.1f", Double(memory) / 1_073_741_824)
    let kind = hypervisor ? ", virtual" : ""
    let run = String(
      format: "%.1f s, load average %.2f to %.2f, steal %.1f %%", seconds, loadAverage.before,
      loadAverage.after, steal * 100)
    return [
      "Machine  \(cpu), \(cores) cores\(kind), \(gibibytes) GiB, Linux \(kernel), Weft \(weft)",
      "Run      \(run)",
    ]
  }
}

/// Samples machine load at the start and end of a run.
struct MachineLoadMonitor {
  /// Reads a `/proc` file, returning an empty string on failure.
  private let read: (String) -> String
  private let times: ProcessorTimes?
  private let load: Double
  private let started: ContinuousClock.Instant

  init(reading read: @escaping (String) -> String = MachineLoadMonitor.contents) {
    self.read = read
    times = MachineLoadMonitor.times(read)
    load = LoadAverage(read("/proc/loadavg")).oneMinute
    started = .now
  }

  /// Describes the machine and its load since this monitor was created.
  func report() -> MachineReport {
    let processors = ProcessorList(read("/proc/cpuinfo"))
    let now = MachineLoadMonitor.times(read)
    let kernel = read("/proc/sys/kernel/osrelease").prefix { $0 != "\n" }
    return MachineReport(
      cpu: processors.model, cores: processors.count, kernel: String(kernel),
      memory: MemorySize(read("/proc/meminfo")).bytes, hypervisor: processors.isVirtual,
      loadAverage: .init(
        before: load, after: LoadAverage(read("/proc/loadavg")).oneMinute),
      steal: times.flatMap { earlier in now?.since(earlier).stolenShare } ?? 0,
      seconds: (ContinuousClock.now - started) / .seconds(1), weft: Version.withBuildKind)
  }

  private static func times(_ read: (String) -> String) -> ProcessorTimes? {
    ProcessorTimes(stat: read("/proc/stat"), ticksPerSecond: Double(sysconf(Int32(_SC_CLK_TCK))))
  }

  private static func contents(_ path: String) -> String {
    String(decoding: FileManager.default.contents(atPath: path) ?? Data(), as: UTF8.self)
  }
}
