// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import Synchronization
import TOML
import Testing

@testable import Workloads
@testable import pktbench

private func streamPlan(_ line: String) throws -> ScenarioPlan {
  let words: [String] = line.split(separator: " ").map { String($0) }
  return try StreamScenario.description.plan(
    for: ScenarioOptions<StreamScenario>.parse(words).requested)
}

@Suite struct StreamOptionTests {
  @Test(arguments: ["", "--offloads off", "--size 600 --against kernel-vxlan"])
  func formerOptionsMeasureTheBareEngine(line: String) throws {
    #expect(try streamPlan(line).streams == nil)
  }

  @Test(arguments: [
    (
      "--against engine kernel-bridge wireguard-go",
      "two-hosts.x1 engine, one-host.x1 kernel-bridge, two-hosts.encrypted.x1 wireguard-go"
    ),
    ("--hosts 1", "one-host.x1 kernel-bridge"),
    ("--hosts 1 --against engine", "one-host.x1 engine"),
    ("--path inward --against none", "inward.x1 none"),
    (
      "--path overlay outward host --wire --encrypted",
      "two-hosts.encrypted.wire.x1 kernel-vxlan, outward.wire.x1 kernel-bridge, "
        + "host.x1 kernel-bridge"
    ),
    ("--against kernel-wireguard", "two-hosts.encrypted.x1 kernel-wireguard"),
    ("--round-trip --against wireguard-go", "two-hosts.encrypted.round-trip wireguard-go"),
    (
      "--datapath automatic engine --isolation --against engine",
      "two-hosts.isolated.automatic-to-engine.x1 engine"
    ),
    ("--weftd other/weftd", "two-hosts.x1 kernel-vxlan"),
  ])
  func eachCompetitorMeetsItsLike(line: String, expected: String) throws {
    let plan = try streamPlan(line)
    let testCases = try #require(plan.streams)
      .testCases(against: plan.against.compactMap { StreamCompetitor(rawValue: $0) })
    let names: [String] = testCases.map {
      "\($0.name(count: 1).dropFirst("stream.".count)) \($0.competitor?.rawValue ?? "none")"
    }
    #expect(names.joined(separator: ", ") == expected)
  }

  @Test func aFileSaysWhatTheOptionsSay() throws {
    let text = """
      scenario = "stream"
      path = ["overlay", "inward"]
      wire = true
      round-trip = true
      isolation = true
      datapath = ["engine", "xdp-underlay"]
      weftd = "other/weftd"
      """
    let line =
      "--path overlay inward --wire --round-trip --isolation --datapath engine xdp-underlay"
      + " --weftd other/weftd"
    #expect(try ScenarioFile.parse(text: text, file: "x.toml").plan == streamPlan(line))
  }

  @Test(arguments: [#"path = []"#, #"path = ["outwards"]"#, #"datapath = []"#])
  func aFileWithoutAKnownPathOrDatapathIsRefused(line: String) {
    #expect(throws: ConfigurationErrors.self) {
      try ScenarioFile.parse(text: "scenario = \"stream\"\n" + line, file: "x.toml")
    }
  }

  @Test func wireGuardIsTakenFromItsVariableBeforeThePath() throws {
    let run = ScenarioRun()
    defer { run.cleanUps.run() }
    let (named, usual) = (try run.makeDirectory(), try run.makeDirectory())
    for (path, version) in [
      (named + "/new", "v2"), (usual + "/wireguard-go", "v1"), (usual + "/wg", ""),
    ] {
      _ = FileManager.default.createFile(
        atPath: path, contents: Data("#!/bin/sh\necho wireguard-go \(version); echo more".utf8),
        attributes: [.posixPermissions: 0o700])
    }
    let variable = WireGuardGo.variable
    #expect(try WireGuardGo.find(in: ["PATH": usual]).version() == "v1")
    #expect(try WireGuardGo.find(in: ["PATH": usual, variable: named + "/new"]).version() == "v2")
    for lacking in [
      ["PATH": named], ["PATH": usual, variable: named + "/none"], [variable: named + "/new"],
    ] {
      let error = #expect(throws: ScenarioError.self) { try WireGuardGo.find(in: lacking) }
      #expect(error?.status == .unavailable)
    }
  }

  @Test(arguments: [
    ("--offloads off --streams 4", "streams"), ("--offloads off --against engine", "against"),
    ("--offloads on --size 600", "size"), ("--hosts 0", "hosts"), ("--streams 0", "streams"),
    ("--hosts 1 --encrypted", "hosts"), ("--hosts 2 --against kernel-bridge", "hosts"),
    ("--path host --hosts 1", "hosts"), ("--path host host", "path"),
    ("--path host --wire", "path"), ("--path outward --encrypted", "path"),
    ("--path inward --both-ways", "path"), ("--path host --against wireguard-go", "path"),
    ("--path overlay host --against kernel-vxlan", "path"),
    ("--path local --datapath engine engine", "path"),
    ("--datapath engine engine engine", "datapath"), ("--round-trip --streams 2", "round-trip"),
    ("--wire --tunnel-segmentation on", "tunnel-segmentation"), ("--offloads off --wire", "wire"),
    ("--offloads off --weftd other/weftd", "weftd"),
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
    let measures: [BenchmarkResult] = try StreamScenario.measure(
      streamPlan(line + " --pairs 1 --seconds 0.3"), in: run)
    #expect(measures.map(\.name) == ["stream." + name])
    #expect(measures.allSatisfy { $0.lost == 0 && $0.ratio?.pairs == 1 })
    let text: String = progress.withLock { $0 }
    #expect(text.range(of: account, options: .regularExpression) != nil, "\(text)")
  }

  private func daemonStreams(_ line: String) throws -> [BenchmarkResult] {
    let run = ScenarioRun()
    defer { run.cleanUps.run() }
    let measures = try StreamScenario.measure(
      streamPlan(line + " --pairs 1 --seconds 0.3"), in: run)
    #expect(measures.allSatisfy { $0.lost == 0 && $0.ratio?.pairs == 1 })
    return measures
  }

  @Test func requestsPassTheHostAndItsNAT() throws {
    let measures = try daemonStreams("--path outward inward host --round-trip")
    #expect(
      measures.map(\.name) == ["outward", "inward", "host"].map { "stream.\($0).round-trip" })
    #expect(measures.allSatisfy { $0.unit == "µs" && $0.against == "kernel-bridge" })
  }

  /// The scenario itself fails if the wire takes a GSO packet.
  @Test func behindAWireTheKernelJoinsPacketsOfItsVXLAN() throws {
    let longest = try #require(try daemonStreams("--wire").first?.longestPacket)
    #expect(longest.ours >= 1514 && longest.theirs ?? 0 > 1514)
  }
}
