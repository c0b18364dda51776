// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Workloads
@testable import pktbench

/// The texts are the output of redis-benchmark 7.0 and of wrk.
@Suite struct ApplicationOutputTests {
  private let redis = """
    "test","rps","avg_latency_ms","min_latency_ms","p50_latency_ms","p95_latency_ms",\
    "p99_latency_ms","max_latency_ms"
    "GET","14285.71","0.065","0.024","0.031","0.111","1.095","2.343"

    """

  private let wrk = """
    Running 1s test @ http://127.0.0.1/
      1 threads and 16 connections
      Thread Stats   Avg      Stdev     Max   +/- Stdev
        Latency     2.86ms    1.76ms  12.74ms   70.16%
        Req/Sec     4.21k   608.63     4.75k    66.67%
      Latency Distribution
         50%    2.69ms
         75%    3.67ms
         90%    5.36ms
         99%    8.78ms
      1259 requests in 300.79ms, 177.05KB read
    Requests/sec:   4185.64
    Transfer/sec:    588.61KB

    """

  @Test func redisBenchmarkGivesTheRateAndTheLatency() throws {
    let outcome = try ApplicationLoad.redisOne.outcome(of: redis, requests: 500)
    #expect(outcome.requests == 500 && outcome.requestsPerSecond == 14285.71)
    #expect(outcome.p99Microseconds.rounded() == 1095)
  }

  @Test(arguments: [("8.78ms", 8780.0), ("531.00us", 531), ("1.02s", 1_020_000)])
  func wrkGivesTheLatencyInAnyUnit(latency: String, microseconds: Double) throws {
    let output = wrk.replacing("8.78ms", with: latency)
    let outcome = try ApplicationLoad.nginx.outcome(of: output, requests: 0)
    #expect(outcome.requests == 1259 && outcome.requestsPerSecond == 4185.64)
    #expect(outcome.p99Microseconds.rounded() == microseconds)
  }

  @Test func theRoundTripIsTheMedianOfPingsAnswers() throws {
    let output = """
      64 bytes from 10.32.0.4: icmp_seq=1 ttl=64 time=0.250 ms
      64 bytes from 10.32.0.4: icmp_seq=2 ttl=64 time=512 ms
      64 bytes from 10.32.0.4: icmp_seq=4 ttl=64 time=24.5 ms
      4 packets transmitted, 3 received, 25% packet loss, time 30ms
      """
    #expect(try FullNetworkLoad.medianMicroseconds(ofPing: output) == 24_500)
    #expect(throws: ScenarioError.self) { try FullNetworkLoad.medianMicroseconds(ofPing: "") }
  }

  @Test func aLargerShareIsBetter() {
    let unit = BenchmarkResult.Unit.percentOfRate
    #expect(unit.ratio(of: Sample(value: 50), to: Sample(value: 5)) == 10)
  }

  @Test(arguments: ApplicationLoad.allCases)
  func outputWithoutAnswersIsAnError(load: ApplicationLoad) {
    for output in [
      "Could not connect to Redis at 127.0.0.1:6379: Connection refused\n",
      "unable to connect to 127.0.0.1:http Connection refused\n",
      wrk.replacing("4185.64", with: "0.00"),
    ] {
      #expect(throws: ScenarioError.self) { try load.outcome(of: output, requests: 1) }
    }
  }
}

extension LiveScenarioTests {
  @Test func aFixedLoadCostsMoreThanNone() throws {
    let run = ScenarioRun()
    defer { run.cleanUps.run() }
    let plan = try CostScenario.description.plan(
      for: ScenarioRequest(against: [], pairs: 1, seconds: 0.2))
    let measures = try CostScenario.measure(plan, in: run)
    #expect(measures.count == 20 && measures.allSatisfy { $0.ours > 0 })
    let loaded = try #require(measures.first { $0.name == "cost.calls-2000" })
    #expect(measures[0].name == "cost.idle" && measures[0].ours < loaded.ours)
  }

  @Test(.enabled(if: (try? ApplicationLoad.redisOne.check()) != nil))
  func aFullNetworkIsMeasuredAtBothLimits() throws {
    let run = ScenarioRun()
    defer { run.cleanUps.run() }
    let plan = try FullNetworkScenario.description.plan(
      for: ScenarioRequest(against: ["kernel-vxlan"], pairs: 1, seconds: 0.2))
    let measures = try FullNetworkScenario.measure(plan, in: run)
    #expect(measures.count == 12 && measures.allSatisfy { $0.ours > 0 && $0.ratio?.pairs == 1 })
    #expect(measures.first?.subject == "full-network.worker.round-trip, against kernel-vxlan")
    #expect(measures.last?.title == "Full card, 32 streams")
  }

  @Test(.enabled(if: ApplicationLoad.allCases.allSatisfy { (try? $0.check()) != nil }))
  func applicationsRunOnAClusterWithKeys() throws {
    let run = ScenarioRun()
    defer { run.cleanUps.run() }
    let plan = try ApplicationScenario.description.plan(
      for: ScenarioRequest(against: ["kernel-vxlan"], pairs: 1, seconds: 0.05))
    let measures = try ApplicationScenario.measure(plan, in: run)
    #expect(measures.count == 18 && measures.allSatisfy { $0.ours > 0 && $0.ratio?.pairs == 1 })
    #expect(measures.first?.subject == "apps.redis-1, against kernel-vxlan")
    #expect(measures.last?.name == "apps.nginx.busy.cpu")
  }
}
