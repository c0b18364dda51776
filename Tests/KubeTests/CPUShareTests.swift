// SPDX-License-Identifier: Apache-2.0

import APICore
import Foundation
import Testing

@testable import weft_kube

@Suite final class CPUShareTests {
  private let root = FileManager.default.temporaryDirectory.path + "/weft-\(UUID())"

  deinit { try? FileManager.default.removeItem(atPath: root) }

  private func share(_ millicores: String = "260") throws -> CPUShare? {
    try CPUShare(
      Settings(["WEFT_CPU_SHARE": millicores, "WEFT_POD_UID": "1-2", "WEFT_CGROUP_DIR": root]))
  }

  private func write(_ text: String, to path: String) throws {
    let file = URL(filePath: "\(root)/\(path)")
    try FileManager.default.createDirectory(
      at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
    try text.write(to: file, atomically: false, encoding: .utf8)
  }

  @Test(arguments: [
    ("cpu/kubepods/burstable/pod1-2", "cpu.shares", ["2", "2", "266", "266"]),
    ("cpu/kubepods/pod1-2", "cpu.shares", ["2", "2", "266"]),
    (
      "kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod1_2.slice", "cpu.weight",
      ["2", "11", "11"]
    ),
  ])
  func onlyThePodAndItsClassAreRaised(path: String, file: String, expected: [String]) throws {
    if file == "cpu.weight" { try write("cpu", to: "cgroup.controllers") }
    let names = path.split(separator: "/")
    let files = names.indices.map { "\(names[...$0].joined(separator: "/"))/\(file)" }
    func read() throws -> [String] {
      try files.map { try String(contentsOfFile: "\(root)/\($0)", encoding: .utf8) }
    }
    var share = try #require(try share())
    // The second time, the kubelet has reset the weights.
    for _ in 0..<2 {
      for file in files { try write("2", to: file) }
      #expect(share.enforce() == nil)
      #expect(try read() == expected)
    }
    for file in files { try write("900\n", to: file) }
    #expect(share.enforce() == nil)
    #expect(try read().allSatisfy { $0 == "900\n" })
  }

  @Test func aSuccessorGetsItsWeightAndAnApplicationKeepsItsOwn() throws {
    let files = ["1-2", "3-4", "5-6"].map { "cpu/pod\($0)/cpu.shares" }
    for file in files { try write("2", to: file) }
    var share = try #require(try share())
    #expect(share.enforce(alsoFor: ["1-2", "3-4", "7-8"]) == nil)
    let weights = try files.map { try String(contentsOfFile: "\(root)/\($0)", encoding: .utf8) }
    #expect(weights == ["266", "266", "2"])
  }

  @Test func aMissingCgroupIsAProblemAndABadSettingAnError() throws {
    try write("2", to: "cpu/kubepods/pod3-4/cpu.shares")
    var found = try share()
    #expect(found?.enforce()?.code == .cpuShareNotSet)
    #expect(try share("0") == nil)
    #expect(throws: KubeError.self) { try self.share("260m") }
  }
}
