// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import Sealing

/// Times encryption and decryption of one packet format, by Weft or by libsodium.
package struct CipherBenchmark {
  private let options: CipherWorkload.Options
  private let seconds: Double
  private let run: ScenarioRun

  /// Packets that are timed at once.
  private static let windowLength = 128
  private static let all = 0..<CipherWorkload.packetCount

  package init(options: CipherWorkload.Options, seconds: Double, run: ScenarioRun) {
    self.options = options
    self.seconds = seconds
    self.run = run
  }

  package func warmUp(_ ours: inout CipherWorkload, _ theirs: LibsodiumBaseline?) throws {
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
  }

  package func sealing(_ ours: inout CipherWorkload) throws -> Sample {
    try sealing { ours.seal($0) }
  }

  package func sealing(_ theirs: LibsodiumBaseline) throws -> Sample {
    try sealing(theirs.seal)
  }

  package func opening(_ ours: inout CipherWorkload) throws -> Sample {
    try opening {
      ours.seal($0)
    } open: {
      ours.open($0)
    }
  }

  package func opening(_ theirs: LibsodiumBaseline) throws -> Sample {
    try opening(theirs.seal, open: theirs.open)
  }

  private func prove(_ seal: (Range<Int>) -> Int, open: (Range<Int>) -> Int) throws {
    try demandAll(seal(Self.all), of: Self.all, "sealed")
    try demandAll(open(Self.all), of: Self.all, "opened")
  }

  /// Measures encryption.
  private func sealing(_ seal: (Range<Int>) -> Int) throws -> Sample {
    var first = 0
    return try MedianTimer.measure(seconds: seconds, items: Self.windowLength, in: run) {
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
    return try MedianTimer.measure(seconds: seconds, items: Self.windowLength, in: run) {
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
}

/// The `libsodium` baseline: one bare library call per message.
package final class LibsodiumBaseline {
  package static let name = "libsodium"

  private let handle: UInt64
  /// The number of encryption passes, from which nonces are derived.
  private var round: UInt64 = 0

  /// Creates messages with the same lengths and memory layout as Weft's packets.
  package init(_ options: CipherWorkload.Options) throws {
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
  package func seal(_ texts: Range<Int>) -> Int {
    if texts.lowerBound == 0 { round += 1 }
    return Int(cprobe_seal(handle, UInt32(texts.lowerBound), UInt32(texts.count), round))
  }

  /// Decrypts messages and returns the number that succeeded.
  package func open(_ texts: Range<Int>) -> Int {
    Int(cprobe_open(handle, UInt32(texts.lowerBound), UInt32(texts.count), round))
  }
}
