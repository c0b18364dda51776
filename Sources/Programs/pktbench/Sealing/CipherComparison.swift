// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import Sealing

/// Compares Weft's encryption and decryption with libsodium's for one packet format.
struct CipherComparison {
  let options: CipherWorkload.Options
  let plan: ScenarioPlan
  let run: ScenarioRun

  /// Packets that are timed at once.
  private static let windowLength = 128
  private static let all = 0..<CipherWorkload.packetCount

  /// Returns the encryption and decryption results.
  func measures() throws -> [BenchmarkResult] {
    var ours = try CipherWorkload(options)
    let theirs = plan.against.isEmpty ? nil : try LibsodiumBaseline(options)
    // Warm the caches for both sides.
    for _ in 0..<3 {
      try prove {
        ours.seal($0)
      } open: {
        ours.open($0)
      }
      if let theirs { try prove(theirs.seal, open: theirs.open) }
    }
    guard ours.hasItsFrames() else {
      throw ScenarioError(.failed, "\(title): frames come back changed; this is a bug")
    }
    return try [sealing(&ours, theirs), opening(&ours, theirs)]
  }

  private func prove(_ seal: (Range<Int>) -> Int, open: (Range<Int>) -> Int) throws {
    try demandAll(seal(Self.all), of: Self.all, "sealed")
    try demandAll(open(Self.all), of: Self.all, "opened")
  }

  private func sealing(
    _ ours: inout CipherWorkload, _ theirs: LibsodiumBaseline?
  ) throws -> BenchmarkResult {
    let pairs = pairs("seal")
    guard let theirs else {
      return try pairs.measure(in: run) { try sealing { ours.seal($0) } }
    }
    return try pairs.measure(in: run) {
      try sealing { ours.seal($0) }
    } theirs: {
      try sealing(theirs.seal)
    }
  }

  private func opening(
    _ ours: inout CipherWorkload, _ theirs: LibsodiumBaseline?
  ) throws -> BenchmarkResult {
    let pairs = pairs("open")
    guard let theirs else {
      return try pairs.measure(in: run) {
        try opening {
          ours.seal($0)
        } open: {
          ours.open($0)
        }
      }
    }
    return try pairs.measure(in: run) {
      try opening {
        ours.seal($0)
      } open: {
        ours.open($0)
      }
    } theirs: {
      try opening(theirs.seal, open: theirs.open)
    }
  }

  /// Measures encryption.
  private func sealing(_ seal: (Range<Int>) -> Int) throws -> Sample {
    var first = 0
    return try MedianTimer.measure(seconds: plan.seconds, items: Self.windowLength, in: run) {
      let window = first..<first + Self.windowLength
      try demandAll(seal(window), of: window, "sealed")
      first = window.upperBound % CipherWorkload.packetCount
    }
  }

  /// Measures decryption. Re-encrypting the packets is not timed.
  private func opening(
    _ seal: (Range<Int>) -> Int, open: (Range<Int>) -> Int
  ) throws -> Sample {
    var first = 0
    return try MedianTimer.measure(seconds: plan.seconds, items: Self.windowLength, in: run) {
      if first == 0 { try demandAll(seal(Self.all), of: Self.all, "sealed") }
    } pass: {
      let window = first..<first + Self.windowLength
      try demandAll(open(window), of: window, "opened")
      first = window.upperBound % CipherWorkload.packetCount
    }
  }

  private var title: String { "\(options.form.rawValue), \(options.size) bytes" }

  /// Throws unless the operation succeeded for all packets.
  private func demandAll(_ count: Int, of packets: Range<Int>, _ what: String) throws {
    guard count != packets.count else { return }
    throw ScenarioError(
      .failed,
      "\(title): \(count) of \(packets.count) packets were \(what); this is a bug")
  }

  private func pairs(_ verb: String) -> PairedBenchmark {
    PairedBenchmark(
      subject: .init(
        name: "\(verb)-\(options.form.rawValue)", size: options.size, batch: options.batch,
        peers: options.peers, against: plan.against.first),
      count: plan.pairs)
  }
}

/// The `libsodium` baseline: one bare library call per message.
final class LibsodiumBaseline {
  static let name = "libsodium"

  private let handle: UInt64
  /// The number of encryption passes, from which nonces are derived.
  private var round: UInt64 = 0

  /// Creates messages with the same lengths and memory layout as Weft's packets.
  init(_ options: CipherWorkload.Options) throws {
    handle = cprobe_make_sealer(
      cprobe_texts(
        cipher: options.form.sodiumCipher, count: UInt32(CipherWorkload.packetCount),
        stride: UInt32(CipherWorkload.chunkLength), offset: UInt32(options.textStart),
        length: UInt32(options.form.textLength(frame: options.size)),
        key_count: UInt32(options.peers)))
    guard handle != 0 else {
      throw ScenarioError(
        .unavailable, "libsodium has no \(options.form.suite.name) on this machine, or no memory")
    }
  }

  deinit {
    if handle != 0 { cprobe_free_sealer(handle) }
  }

  /// Encrypts messages and returns the number that succeeded. Index 0 starts a new round.
  func seal(_ texts: Range<Int>) -> Int {
    if texts.lowerBound == 0 { round += 1 }
    return Int(cprobe_seal(handle, UInt32(texts.lowerBound), UInt32(texts.count), round))
  }

  /// Decrypts messages and returns the number that succeeded.
  func open(_ texts: Range<Int>) -> Int {
    Int(cprobe_open(handle, UInt32(texts.lowerBound), UInt32(texts.count), round))
  }
}
