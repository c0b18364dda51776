// SPDX-License-Identifier: Apache-2.0

import Foundation
import HostNetwork

/// The load program as it is on this machine: built with DPDK's drivers, or with our own client.
struct LoadClient: Sendable {
  let choice: ClientChoice
  let program: String
  /// Those of its buffers if it is DPDK's, and of testpmd's.
  var pages: DPDK.Pages = .huge

  private static let source: String = "Benchmarks/dpdk-load.c"
  private static let advice: String = "install DPDK's headers (Debian: libdpdk-dev gcc pkg-config)"

  /// The one that is in pktbench itself.
  static func own() throws(ScenarioError) -> LoadClient {
    LoadClient(choice: .own, program: try DaemonPair.path(of: "pktbench"))
  }

  /// The one that is wished for; without a wish DPDK's, or else our own with a warning.
  static func prepare(_ wish: ClientChoice?, in run: ScenarioRun) throws -> LoadClient {
    guard wish != .own else { return try own() }
    do {
      return try build(in: run)
    } catch let error as ScenarioError where error.status == .unavailable && wish == nil {
      // It is to be heard with --quiet, too.
      ScenarioRunner.logError("the client is NOT DPDK's but our own: \(error)")
      return try own()
    }
  }

  /// What the compiler needs to find DPDK.
  static func compilerFlags() throws -> String {
    let command: [String] = ["pkg-config", "--cflags", "--libs-only-L", "libdpdk"]
    guard let flags = try? LabNamespace("compiler").output(of: command) else {
      throw ScenarioError(.unavailable, "pkg-config does not know libdpdk; \(advice)")
    }
    return flags
  }

  private static func build(in run: ScenarioRun) throws -> LoadClient {
    let (netns, flags): (LabNamespace, String) = (try LabNamespace("compiler"), try compilerFlags())
    let root: String = try repository()
    let shared: [String] = ["load", "load_distance", "load_frames", "load_memif"].map {
      "\(root)/Sources/C/CLaboratory/\($0).c"
    }
    let program: String = try run.makeDirectory() + "/dpdk-load"
    run.report("building \(source)")
    var command: [String] = ["cc", "-o", program, "\(root)/\(source)"] + shared
    command += flags.split { $0.isWhitespace }.map { String($0) }
    command += ["-O3", "-g", "-march=native", "-pthread"]
    command += ["-lrte_ethdev", "-lrte_mbuf", "-lrte_mempool", "-lrte_eal"]
    try netns.output(of: command)
    return LoadClient(choice: .dpdk, program: program)
  }

  /// Weft's sources, or what the package has of them: above this program or the current folder.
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

/// What all programs of DPDK have in common here.
enum DPDK {
  /// What a program's memory is made of.
  enum Pages: Sendable {
    case huge
    /// For tests, which change no setting of the machine.
    case small

    /// No NIC is touched, and memory is in no file that could stay behind.
    var options: [String] {
      [
        "--no-pci", "--no-telemetry", "--iova-mode=va", "--single-file-segments",
        "--log-level=error",
      ]
        + (self == .huge ? ["--in-memory"] : ["--no-huge", "-m", "96", "--no-shconf"])
    }
  }

  /// Of 2 MiB; Open vSwitch takes about 400, each other program about 20.
  private static let hugePages: Int = 768
  private static var limit: Sysctl { Sysctl("vm/nr_overcommit_hugepages") }
  /// A file in a run's folder, by which a later run knows that the limit was not set back.
  static let hugePageMark: String = "huge-pages"

  /// Lets the kernel make huge pages on demand until the run ends.
  ///
  /// Such pages go back with their process, however it ends; only the limit is set back.
  static func allowHugePages(in run: ScenarioRun) throws {
    guard let before = try limit.value().flatMap({ Int($0) }) else {
      throw ScenarioError(.unavailable, "DPDK needs huge pages, and this kernel has none")
    }
    let mark: String = try run.makeDirectory() + "/" + hugePageMark
    try limit.set("\(before + hugePages)")
    _ = FileManager.default.createFile(atPath: mark, contents: nil)
    run.atEnd { withdrawHugePages() }
  }

  /// Takes one run's share back, as another run may have added its own meanwhile.
  static func withdrawHugePages() {
    guard let text = try? limit.value(), let now = Int(text) else { return }
    _ = try? limit.set("\(max(0, now - hugePages))")
  }
}
