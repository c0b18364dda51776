// SPDX-License-Identifier: Apache-2.0

import Workloads

extension TrafficSender {
  /// Finds the highest rates with zero and 0.5 % loss and, with a reflector, the RTT under load.
  ///
  /// `plan` sets the rounds, trial duration and frame size. `isBySender` is true if nothing was
  /// lost at the sender's maximum rate, so that the result is a lower bound.
  func search(
    _ plan: ScenarioPlan, flows: Int, rateMax: Double?, in run: ScenarioRun
  ) throws -> (measures: [BenchmarkResult], isBySender: Bool) {
    var (hasRoundTrips, isBySender): (Bool, Bool) = (false, false)
    func valid(_ order: RunParameters) throws -> RunFrameCounts {
      let account: RunFrameCounts = try send(order)
      try run.check()
      if let void = account.void { throw ScenarioError(.failed, "the run is void: \(void)") }
      hasRoundTrips = hasRoundTrips || account.roundTrip != nil
      return account
    }
    let side: RepeatedRateSearch.Side = RepeatedRateSearch.Side(name: "the path") {
      let floods: [RunFrameCounts] = try (0..<3).map { _ in
        try valid(RunParameters(rate: rateMax, seconds: plan.seconds / 2, flows: flows))
      }
      if floods.allSatisfy({ $0.arrived == $0.frames }) {
        isBySender = true
      }
      return floods.map { $0.seconds > 0 ? Double($0.frames) / $0.seconds : 0 }.max() ?? 0
    } trial: { order in
      let account: RunFrameCounts = try valid(
        RunParameters(rate: order.load, seconds: order.seconds, flows: flows, catchesUp: false))
      let (sent, arrived): (Int, Int) =
        (Int(clamping: account.frames), Int(clamping: account.arrived ?? 0))
      return (.init(sent: sent, seconds: account.seconds, arrived: arrived), 0)
    }
    var subject: PairedBenchmark.Parameters = .init(name: "loss.path", size: plan.sizes.first)
    var measures: [BenchmarkResult] = try RepeatedRateSearch(sides: [side], plan: plan, run: run)
      .measures(of: subject)
    subject.unit = .microseconds
    for load in LatencyHistogram.loads where hasRoundTrips {
      run.report("latency at \(load) %")
      let order = RunParameters(
        rate: max(1, measures[0].ours * Double(load) / 100), seconds: plan.seconds, flows: flows)
      let rounds: [RunFrameCounts] = try (0..<plan.pairs).map { _ in try valid(order) }
      for (name, _) in LatencyHistogram.percentiles {
        subject.name = "latency.path.\(load).\(name)"
        let pairs: [PairedBenchmark.Pair] = rounds.map {
          .init(ours: Sample(value: $0.roundTrip?[name] ?? 0))
        }
        measures.append(try PairedBenchmark.measure(of: subject, from: pairs))
      }
    }
    for index in measures.indices { measures[index].flows = flows }
    return (measures, isBySender)
  }
}
