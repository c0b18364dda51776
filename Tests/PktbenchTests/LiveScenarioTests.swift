// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Workloads
@testable import pktbench

/// Minimal runs of the live scenarios against the real kernel.
@Suite(.serialized) struct LiveScenarioTests {
  @Test(arguments: [TrafficDirection.encap, .decap, .bridge], [60, 1500])
  func everyFrameIsAccountedFor(way: TrafficDirection, size: Int) throws {
    let scenario = try #require(Scenarios.all.first { $0.description.name == way.rawValue })
    let exists = (try? TestpmdSwitch.check()) != nil
    let plan = ScenarioPlan(
      sizes: [size], entries: [],
      against: scenario.description.competitors.filter { $0 != "testpmd" || exists }, pairs: 1,
      seconds: 0.05)
    let measures = try measured(scenario, plan)
    #expect(measures.map(\.against) == plan.against.map(Optional.some))
    for measure in measures {
      #expect(measure.name == way.rawValue)
      #expect(measure.size == size)
      #expect(measure.lost == 0)
      #expect(measure.ours > 0)
      #expect(measure.ratio?.pairs == 1)
      #expect(measure.idleBreaths != nil)
      let tells = ["spin", "testpmd"].contains(measure.against)
      #expect((measure.forwarderTime?.theirs != nil) == tells)
      #expect((measure.forwarderTime?.ours ?? 0) > 0)
    }
  }

  @Test func aProgramOfARoomEndsWhenItIsToldTo() throws {
    let netns = try LabNamespace("test")
    let process = try LabProcess("cat", ["cat"], in: netns)
    defer { process.end() }
    try process.sendMessage("hello")
    #expect(try process.output(endingWith: "hello\n", seconds: 30) == "hello\n")
    process.pause()
    process.end()
    process.end()
    #expect(throws: ScenarioError.self) {
      _ = try process.output(endingWith: "hello\n", seconds: 30)
    }
  }

  @Test func coresAreWrittenAsTheKernelReadsThem() {
    #expect(LabNamespace.mask(of: [0]) == "1")
    #expect(LabNamespace.mask(of: [1, 31]) == "80000002")
    #expect(LabNamespace.mask(of: [0, 33]) == "2,1")
    #expect(LabNamespace.mask(of: [64]) == "1,0,0")
  }

  @Test(arguments: [TrafficDirection.encap, .decap, .bridge])
  func flowsDiffer(way: TrafficDirection) {
    let flows = TrafficProfile(size: 64, way: way)
    var frames: Set<[UInt8]> = []
    for number in 0..<TrafficProfile.count {
      var frame = [UInt8](repeating: 0, count: flows.sentLength)
      var bytes = frame.mutableSpan
      flows.write(number, into: &bytes)
      // Only a bridge delivers what was sent.
      #expect(flows.flow(of: frame) == (way == .bridge ? number : nil))
      frames.insert(frame)
    }
    #expect(frames.count == TrafficProfile.count)
    #expect(flows.flow(of: [UInt8](repeating: 0, count: 64)) == nil)
    #expect(flows.flow(of: []) == nil)
  }
}

extension LiveScenarioTests {
  /// Runs a scenario, retrying for longer if too few frames arrive: a busy machine can starve a
  /// worker.
  func measured(_ scenario: any Scenario.Type, _ plan: ScenarioPlan) throws -> [BenchmarkResult] {
    var plan = plan
    while true {
      do {
        return try scenario.measure(plan, in: ScenarioRun())
      } catch let error as ScenarioError {
        let mayBeOthers = ["moved no frame", "at any rate", "did not arrive"].contains {
          error.description.contains($0)
        }
        guard mayBeOthers, plan.seconds < 10 else { throw error }
        plan.seconds *= 4
      }
    }
  }
}
