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

  @Test func coresNearTheNICBelowABridgeComeFirstAndSiblingsLater() throws {
    let root = FileManager.default.temporaryDirectory.appending(path: "weft-cores-\(UUID())")
    defer { try? FileManager.default.removeItem(at: root) }
    var files = [
      "class/net/br0/lower_bond0": "", "class/net/bond0/lower_eth0": "",
      "class/net/eth0/device/local_cpulist": "4-7",
    ]
    for core in 0..<8 {
      files["devices/system/cpu/cpu\(core)/topology/thread_siblings_list"] =
        "\(core & ~1)-\(core | 1)"
    }
    for (path, text) in files {
      let file = root.appending(path: "sys/\(path)")
      try FileManager.default.createDirectory(
        at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
      try Data(text.utf8).write(to: file)
    }
    #expect(try plan(root: root.path).usableCores == [4, 6, 5, 7, 2, 1, 3, 0])
  }

  @Test func allCoresButTheFirstAreWorkersUnlessTheUnderlayHasFewerQueues() {
    #expect(WorkerPlan.defaultCores(of: [0, 1, 4, 5], queueCount: nil) == [1, 4, 5])
    #expect(WorkerPlan.defaultCores(of: [0, 1, 4, 5], queueCount: 2) == [1, 4])
    #expect(WorkerPlan.defaultCores(of: [0, 1, 4, 5], queueCount: 8) == [1, 4, 5])
    #expect(WorkerPlan.defaultCores(of: Array(0..<9), queueCount: nil) == [1, 2, 3, 4])
  }

  @Test func thereIsAWorkerWithOneCoreAndForAnInterfaceThatIsNotThere() {
    #expect(WorkerPlan.defaultCores(of: [3], queueCount: nil) == [3])
    #expect(WorkerPlan.defaultCores(of: [3, 4, 5], queueCount: 0) == [4])
  }

  @Test func thereAreNoMoreWorkersThanAnEngineHas() {
    #expect(WorkerPlan.defaultCores(of: Array(0..<128), queueCount: 64) == Array(1...63))
  }
}
