// SPDX-License-Identifier: Apache-2.0

import Workloads

/// Compares Weft's encryption and decryption with libsodium's for one packet format.
struct CipherComparison {
  let options: CipherWorkload.Options
  let plan: ScenarioPlan
  let run: ScenarioRun

  private var timer: CipherBenchmark {
    CipherBenchmark(options: options, seconds: plan.seconds, run: run)
  }

  /// Returns the encryption and decryption results.
  func measures() throws -> [BenchmarkResult] {
    var ours = try CipherWorkload(options)
    let theirs = plan.against.isEmpty ? nil : try LibsodiumBaseline(options)
    try timer.warmUp(&ours, theirs)
    return try [sealing(&ours, theirs), opening(&ours, theirs)]
  }

  private func sealing(
    _ ours: inout CipherWorkload, _ theirs: LibsodiumBaseline?
  ) throws -> BenchmarkResult {
    let pairs = pairs("seal")
    guard let theirs else {
      return try pairs.measure(in: run) { try timer.sealing(&ours) }
    }
    return try pairs.measure(in: run) {
      try timer.sealing(&ours)
    } theirs: {
      try timer.sealing(theirs)
    }
  }

  private func opening(
    _ ours: inout CipherWorkload, _ theirs: LibsodiumBaseline?
  ) throws -> BenchmarkResult {
    let pairs = pairs("open")
    guard let theirs else {
      return try pairs.measure(in: run) {
        try timer.opening(&ours)
      }
    }
    return try pairs.measure(in: run) {
      try timer.opening(&ours)
    } theirs: {
      try timer.opening(theirs)
    }
  }

  private func pairs(_ verb: String) -> PairedBenchmark {
    PairedBenchmark(
      subject: .init(
        name: "\(verb)-\(options.form.rawValue)", size: options.size, batch: options.batch,
        peers: options.peers, against: plan.against.first),
      schedule: plan.schedule)
  }
}
