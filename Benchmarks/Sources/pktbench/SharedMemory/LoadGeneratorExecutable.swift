// SPDX-License-Identifier: Apache-2.0

import Foundation
import HostNetwork
import Workloads

/// The load generator executable, using either DPDK's drivers or the built-in memif client.
struct LoadGeneratorExecutable: Sendable {
  let choice: LoadGeneratorDriver
  let program: String
  /// The page size for the DPDK load generator and testpmd.
  var pages: DPDK.Pages = .huge
  /// Descriptors per ring. The client chooses the length, so all switches get the same.
  var ring: Int = SharedMemorySetting.rings[0]

  private static let source: String = "Benchmarks/dpdk-load.c"
  private static let advice: String = "install DPDK's headers (Debian: libdpdk-dev gcc pkg-config)"

  /// Returns pktbench's built-in load generator.
  static func own() throws(ScenarioError) -> LoadGeneratorExecutable {
    LoadGeneratorExecutable(choice: .own, program: try DaemonPair.path(of: "pktbench"))
  }

  /// Returns the requested generator. Defaults to DPDK, falling back to the built-in one with a
  /// warning.
  static func prepare(
    _ wish: LoadGeneratorDriver?, in run: ScenarioRun
  ) throws -> LoadGeneratorExecutable {
    guard wish != .own else { return try own() }
    do {
      return try build(in: run)
    } catch let error as ScenarioError where error.status == .unavailable && wish == nil {
      // Print this even with --quiet.
      ScenarioRunner.logError("the client is NOT DPDK's but our own: \(error)")
      return try own()
    }
  }

  /// Returns DPDK's compiler flags from pkg-config.
  static func compilerFlags() throws -> String {
    let command: [String] = ["pkg-config", "--cflags", "--libs-only-L", "libdpdk"]
    guard let flags = try? LabNamespace("compiler").output(of: command) else {
      throw ScenarioError(.unavailable, "pkg-config does not know libdpdk; \(advice)")
    }
    return flags
  }

  private static func build(in run: ScenarioRun) throws -> LoadGeneratorExecutable {
    let (netns, flags): (LabNamespace, String) = (try LabNamespace("compiler"), try compilerFlags())
    let root: String = try repository()
    let shared: [String] = ["load", "load_distance", "load_frames", "load_memif"].map {
      "\(root)/Benchmarks/Sources/CLaboratory/\($0).c"
    }
    let program: String = try run.makeDirectory() + "/dpdk-load"
    run.report("building \(source)")
    var command: [String] = ["cc", "-o", program, "\(root)/\(source)"] + shared
    command += flags.split { $0.isWhitespace }.map { String($0) }
    command += ["-O3", "-g", "-march=native", "-pthread"]
    // With shorter bursts, the ring updates of DPDK's memif driver limit the generator.
    command.append("-DLOAD_BURST=256")
    // An interrupted compiler would otherwise leave its temporary files in /tmp.
    command.append("-save-temps=obj")
    command += ["-lrte_ethdev", "-lrte_mbuf", "-lrte_mempool", "-lrte_eal"]
    try netns.output(of: command)
    return LoadGeneratorExecutable(choice: .dpdk, program: program)
  }

  /// Finds the generator's sources, in a checkout or package, above the executable or working
  /// directory.
  private static func repository() throws(ScenarioError) -> String {
    for start in ["/proc/self/exe", "/proc/self/cwd"] {
      var parts: [Substring] = URL(filePath: start).resolvingSymlinksInPath().path
        .split(separator: "/")
      while !parts.isEmpty {
        let directory: String = "/" + parts.joined(separator: "/")
        for root in [directory, directory + "/share/weft-pktbench"]
        where FileManager.default.fileExists(atPath: "\(root)/\(source)") { return root }
        parts.removeLast()
      }
    }
    throw ScenarioError(.unavailable, "\(source) is not found; start pktbench in Weft's sources")
  }
}

/// EAL options and huge page setup shared by all DPDK processes.
enum DPDK {
  /// The page size of a DPDK process's memory.
  enum Pages: Sendable {
    case huge
    /// For tests, which must not change system settings.
    case small

    /// EAL options that touch no NIC and leave no files behind.
    var options: [String] {
      [
        "--no-pci", "--no-telemetry", "--iova-mode=va", "--single-file-segments",
        "--log-level=error",
      ]
        + (self == .huge ? ["--in-memory"] : ["--no-huge", "-m", "96", "--no-shconf"])
    }
  }

  /// The number of 2 MiB pages. Open vSwitch needs about 400, and other processes about 20 each.
  private static let hugePages: Int = 768
  private static var limit: Sysctl { Sysctl("vm/nr_overcommit_hugepages") }
  /// A marker file that tells a later run that the huge page limit was not restored.
  static let hugePageMark: String = "huge-pages"

  /// Raises the huge page overcommit limit until the run ends. The pages themselves are freed when
  /// their process exits.
  static func allowHugePages(in run: ScenarioRun) throws {
    guard let before = try limit.value().flatMap({ Int($0) }) else {
      throw ScenarioError(.unavailable, "DPDK needs huge pages, and this kernel has none")
    }
    let mark: String = try run.makeDirectory() + "/" + hugePageMark
    try limit.set("\(before + hugePages)")
    _ = FileManager.default.createFile(atPath: mark, contents: nil)
    run.atEnd { withdrawHugePages() }
  }

  /// Subtracts one run's allowance, preserving any increase made by a concurrent run.
  static func withdrawHugePages() {
    guard let text = try? limit.value(), let now = Int(text) else { return }
    _ = try? limit.set("\(max(0, now - hugePages))")
  }
}
