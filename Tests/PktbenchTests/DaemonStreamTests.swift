// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import Synchronization
import Testing

@testable import pktbench

private func streamPlan(_ line: String) throws -> ScenarioPlan {
  let words: [String] = line.split(separator: " ").map { String($0) }
  return try StreamScenario.description.plan(
    for: ScenarioOptions<StreamScenario>.parse(words).wishes)
}

/// What the options of `stream` mean.
@Suite struct StreamOptionTests {
  @Test(arguments: ["", "--offloads off", "--size 600 --against kernel-vxlan"])
  func formerOptionsMeasureTheBareEngine(line: String) throws {
    #expect(try streamPlan(line).streams == nil)
  }

  @Test func eachCompetitorMeetsItsLike() throws {
    let setting: StreamSetting = try #require(try streamPlan("--against engine").streams)
    #expect(setting.beside(.kernelBridge).name(count: 4) == "stream.one-host.x4")
    #expect(setting.beside(.wireGuard).name(count: 1) == "stream.two-hosts.encrypted.x1")
    #expect(try streamPlan("--hosts 1").against == ["kernel-bridge"])
  }

  @Test(arguments: [
    ("--offloads off --streams 4", "streams"), ("--offloads off --against engine", "against"),
    ("--offloads on --size 600", "size"), ("--hosts 0", "hosts"), ("--streams 0", "streams"),
    ("--hosts 1 --encrypted", "hosts"), ("--hosts 2 --against kernel-bridge", "hosts"),
  ])
  func whatCannotBeMeasuredIsRefused(line: String, option: String) {
    let error: OptionProblems? = #expect(throws: OptionProblems.self) { try streamPlan(line) }
    #expect(error?.problems.map(\.option) == [option])
  }
}

extension LiveScenarioTests {
  @Test(arguments: [
    ("--hosts 1", "one-host.x1", "weft, host 1: [0-9]+ frames, [1-9][0-9]* by the kernel"),
    (
      "--encrypted --streams 2 --both-ways --tunnel-segmentation off",
      "two-hosts.encrypted.cut.both-ways.x2", "weft, host 2: .* in (aes|chacha)"
    ),
  ])
  func streamsGoThroughWholeDaemons(line: String, name: String, account: String) throws {
    let progress: Mutex<String> = Mutex("")
    let run: ScenarioRun = ScenarioRun { line in progress.withLock { $0 += line + "\n" } }
    defer { run.cleanUps.run() }
    let measures: [Measure] = try StreamScenario.measure(
      streamPlan(line + " --pairs 1 --seconds 0.3"), in: run)
    #expect(measures.map(\.name) == ["stream." + name])
    #expect(measures.allSatisfy { $0.lost == 0 && $0.ratio?.pairs == 1 })
    let text: String = progress.withLock { $0 }
    #expect(text.range(of: account, options: .regularExpression) != nil, "\(text)")
  }
}
