// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@Suite struct ToolHistoryTests {
  private static let environment: [String: String] = ProcessInfo.processInfo.environment
  private static let knownSeeds: [UInt64] = [1, 2, 3, 382_456_797, 382_456_804]

  private func play(_ seed: UInt64, defect: SimulatedAdapter.Defect? = nil) throws -> ToolHistory {
    let version: Int? = Int(Self.environment["WEFT_DOCKER_VERSION"] ?? "")
    let history = try ToolHistory(seed: seed, version: version ?? [29, 20, 28][Int(seed % 3)])
    history.docker.adapter.defect = defect
    try history.play(histories: 10)
    return history
  }

  /// Writes the steps and their outcomes to the file `WEFT_HISTORY_SCRIPT`, if that is set.
  @Test(arguments: HostWorldRun.seeds(usually: 1, inSoak: 50, known: knownSeeds))
  func eachContainerKeepsItsAddressOrIsNamed(run: HostWorldRun) throws {
    let history: ToolHistory = try play(run.seed)
    history.world.expectSound("ToolHistoryTests", run)
    guard let path = Self.environment["WEFT_HISTORY_SCRIPT"] else { return }
    try Data(history.script.map { $0 + "\n" }.joined().utf8).write(to: URL(filePath: path))
  }

  @Test(arguments: SimulatedAdapter.Defect.allCases)
  func theCauseOfAnEarlierFaultIsFound(defect: SimulatedAdapter.Defect) throws {
    let symptom: String = defect == .nameAtCreation ? "has moved" : "all containers to run"
    let isFound: Bool = try Self.knownSeeds.contains {
      try play($0, defect: defect).world.problem?.contains(symptom) == true
    }
    #expect(isFound)
  }
}
