// SPDX-License-Identifier: Apache-2.0

import Config
import Foundation
import Testing
import Tuning

@testable import Node

/// The default choice of worker cores.
struct UsualCoresTests {
  private func plan(
    _ text: String = "", quota: Double? = nil, root: String = "/nonexistent"
  ) throws -> WorkerPlan {
    WorkerPlan(
      try .parse(text: text + "\n[underlay]\ninterface = 'br0'", file: "weft.toml"),
      cores: Array(0..<8), queueCount: 2, quota: quota, files: SystemFiles(root: root))
  }

  @Test func ceilingComesFromCoresAndQuotaUnlessTheNumberIsFixed() throws {
    #expect(try plan().ceiling == 7 && plan().initialCores == [1])
    #expect(try [0.5, 2.5, 100].map { try plan(quota: $0).countMax } == [1, 3, 7])
    let fixed = try ["datapath = 'engine'", "[workers]\ncores = [5, 3]"].map { try plan($0) }
    #expect(fixed.map(\.ceiling) == [nil, nil] && fixed.map(\.initialCores) == [[1, 2], [5, 3]])
  }

  @Test func portsOfTheFileLeaveTheCeilingAlone() throws {
    for port in ["memif = '/run/a.sock'", "dpdk = 'net_vhost0,iface=/run/a.sock'"] {
      let plan = try plan("[[port]]\n\(port)\naddress = '10.32.0.5/12'")
      #expect(plan.ceiling == 7 && plan.initialCores == [1])
    }
  }

  /// `files` are below /sys, and `perCore` below each core's folder.
  private func mockedPlan(
    _ text: String = "", files: [String: String] = [:], perCore: [String: (Int) -> String] = [:]
  ) throws -> WorkerPlan {
    let root = FileManager.default.temporaryDirectory.appending(path: "weft-cores-\(UUID())")
    defer { try? FileManager.default.removeItem(at: root) }
    var files = files
    for (name, text) in perCore {
      for core in 0..<8 { files["devices/system/cpu/cpu\(core)/\(name)"] = text(core) }
    }
    for (path, text) in files {
      let file = root.appending(path: "sys/\(path)")
      try FileManager.default.createDirectory(
        at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
      try Data(text.utf8).write(to: file)
    }
    return try plan(text, root: root.path)
  }

  @Test func coresNearTheNICBelowABridgeComeFirstAndSiblingsLater() throws {
    let plan = try mockedPlan(
      files: [
        "class/net/br0/lower_bond0": "", "class/net/bond0/lower_eth0": "",
        "class/net/eth0/device/local_cpulist": "4-7",
      ], perCore: ["topology/thread_siblings_list": { "\($0 & ~1)-\($0 | 1)" }])
    #expect(plan.usableCores == [4, 6, 5, 7, 2, 1, 3, 0])
  }

  @Test(arguments: ["cpu_capacity", "cpufreq/cpuinfo_max_freq"])
  func slowCoresComeLast(file: String) throws {
    let speeds: [String: (Int) -> String] = [file: { $0 < 4 ? "414" : "\(1000 + $0)" }]
    #expect(try mockedPlan(perCore: speeds).usableCores == [4, 5, 6, 7, 1, 2, 3, 0])
    #expect(try mockedPlan("datapath = 'engine'", perCore: speeds).initialCores == [4, 5])
  }

  @Test func fastFirstCoreComesBeforeEfficiencyCores() throws {
    let plan = try mockedPlan(files: ["devices/cpu_atom/cpus": "2-7"])
    #expect(plan.usableCores == [1, 0, 2, 3, 4, 5, 6, 7])
  }

  @Test(arguments: [
    "devices/system/cpu/isolated", "devices/system/cpu/nohz_full", "fs/cgroup/cpuset.cpus.isolated",
  ])
  func coresThatAreSetAsideComeLast(file: String) throws {
    #expect(try mockedPlan(files: [file: "1-2"]).usableCores == [3, 4, 5, 6, 7, 0, 1, 2])
  }

  @Test func theOnlyHousekeepingCoreStaysFree() throws {
    let plan = try mockedPlan(files: ["devices/system/cpu/nohz_full": "1-7"])
    #expect(plan.usableCores == [1, 2, 3, 4, 5, 6, 7, 0])
    let files = ["devices/system/cpu/nohz_full": "2-7"]
    #expect(try mockedPlan("datapath = 'engine'", files: files).initialCores == [1, 2])
  }

  @Test func allCoresButTheWorstAreWorkersUnlessTheUnderlayHasFewerQueues() {
    #expect(WorkerPlan.defaultCores(of: [1, 4, 5, 0], queueCount: nil) == [1, 4, 5])
    #expect(WorkerPlan.defaultCores(of: [1, 4, 5, 0], queueCount: 2) == [1, 4])
    #expect(WorkerPlan.defaultCores(of: [1, 4, 5, 0], queueCount: 8) == [1, 4, 5])
    #expect(WorkerPlan.defaultCores(of: Array(1..<9) + [0], queueCount: nil) == [1, 2, 3, 4])
  }

  @Test func thereIsAWorkerWithOneCoreAndForAnInterfaceThatIsNotThere() {
    #expect(WorkerPlan.defaultCores(of: [3], queueCount: nil) == [3])
    #expect(WorkerPlan.defaultCores(of: [4, 5, 3], queueCount: 0) == [4])
  }

  @Test func thereAreNoMoreWorkersThanAnEngineHas() {
    #expect(WorkerPlan.defaultCores(of: Array(1..<128) + [0], queueCount: 64) == Array(1...63))
  }
}
