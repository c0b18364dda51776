// SPDX-License-Identifier: Apache-2.0

import TOML

/// Unvalidated options from the command line or a scenario file. Omitted options are nil.
struct ScenarioRequest: Equatable, Sendable {
  var sizes: [Int]?
  var entries: [Int]?
  var batches: [Int]?
  var peers: [Int]?
  var workers: [Int]?
  var wireMTU: Int?
  var isEncrypted: Bool?
  /// The competitors. Empty measures only Weft.
  var against: [String]?
  var pairs: Int?
  var pairsMax: Int?
  var seconds: Double?
  var streams = StreamOptions()
  var sharedMemory = SharedMemoryOptions()
}

/// Validated scenario options with defaults applied. Lists that do not apply are empty.
struct ScenarioPlan: Equatable, Sendable {
  /// Frame sizes in bytes, excluding the FCS.
  var sizes: [Int]
  /// Table sizes.
  var entries: [Int]
  /// Batch sizes, in packets.
  var batches: [Int] = []
  /// Numbers of destination peers.
  var peers: [Int] = []
  /// Numbers of workers on each host. Empty leaves them to the scenario.
  var workers: [Int] = []
  /// The MTU of the link between the hosts.
  var wireMTU = TwoHostTopology.defaultWireMTU
  var isEncrypted = false
  /// The competitors. Empty measures only Weft.
  var against: [String]
  /// The number of sample pairs, or of rounds without a competitor.
  var pairs: Int
  /// The number of pairs up to which a noisy measurement goes on. Nil ends it after `pairs`.
  var pairsMax: Int?
  /// The duration of one sample.
  var seconds: Double
  /// Settings for TCP streams through complete daemons, if used.
  var streams: StreamSetting?
  /// Settings for a daemon with shared-memory ports, if used.
  var sharedMemory: SharedMemorySetting?
  /// Set by `Scenario.results` while it starts the scenario anew for each round.
  var starts: StartSeries?

  var schedule: RoundSchedule {
    RoundSchedule(count: pairs, limit: pairsMax ?? pairs, starts: starts)
  }
}

/// A validation error in one option.
struct OptionProblem: Error, Equatable {
  /// The option's name without dashes, which is also the key in a file.
  let option: String
  let message: String
  /// A description of the valid values.
  let accepted: String
}

/// All validation errors in a scenario's options.
struct OptionProblems: Error, Equatable {
  /// Never empty.
  let problems: [OptionProblem]
}

extension ScenarioDescription {
  static let pairsRange = 1...101
  static let secondsRange = 0.001...60.0
  /// The maximum number of values for a list option.
  static let valuesMax = 16

  /// Validates a request and applies defaults. Throws all errors together.
  func plan(for requested: ScenarioRequest) throws(OptionProblems) -> ScenarioPlan {
    try over(wireMTU: requested.wireMTU).between(portsOf: requested).checked(requested)
  }

  /// Returns a copy with the maximum frame size adjusted to the link MTU.
  private func over(wireMTU: Int?) -> ScenarioDescription {
    guard let wireMTU, let setting = self.wireMTU, setting.range.contains(wireMTU),
      let usual = setting.fallback.first, let sizes
    else { return self }
    let longest = sizes.range.upperBound
    let other = longest + wireMTU - usual
    var description = self
    description.sizes = NumericOptionSpec(
      range: sizes.range.lowerBound...other,
      fallback: sizes.fallback.map { $0 == longest ? other : $0 }, unit: sizes.unit)
    return description
  }

  private func checked(_ requested: ScenarioRequest) throws(OptionProblems) -> ScenarioPlan {
    var problems: [OptionProblem] = []
    func add(_ option: String, _ message: String?) {
      guard let message else { return }
      problems.append(
        OptionProblem(option: option, message: message, accepted: accepted(option)))
    }
    for (option, wished) in [
      ("size", requested.sizes), ("entries", requested.entries), ("batch", requested.batches),
      ("peers", requested.peers), ("wire-mtu", requested.wireMTU.map { [$0] }),
      ("workers", requested.workers),
    ] {
      guard let wished else { continue }
      let setting = setting(option)
      add(option, setting.map { problem(wished, in: $0) } ?? "\(name) has no such option")
    }
    let isEncrypted = requested.isEncrypted ?? false
    let others = isEncrypted ? competitorsOfEncrypted ?? [] : []
    if isEncrypted, competitorsOfEncrypted == nil {
      add("encrypted", "\(name) has no such option")
    }
    let known: [String] = competitors + others + (isEncrypted ? optionalCompetitorsOfEncrypted : [])
    add("against", requested.against.flatMap { problem($0, among: known) })
    let pairs = requested.pairs ?? self.pairs
    add("pairs", Self.pairsRange.contains(pairs) ? nil : "\(pairs) is out of range")
    if let limit = requested.pairsMax {
      add("pairs-max", limit < pairs ? "\(limit) is less than the \(pairs) pairs" : nil)
      add("pairs-max", limit > Self.pairsRange.upperBound ? "\(limit) is out of range" : nil)
    }
    let pairsMax: Int? =
      requested.pairsMax ?? (requested.pairs == nil ? RoundSchedule.defaultSetCount * pairs : nil)
    let seconds = requested.seconds ?? self.seconds
    add("seconds", Self.secondsRange.contains(seconds) ? nil : "\(seconds) is out of range")
    if hasStreams {
      add(
        "hosts", requested.streams.hostCount.flatMap { problem([$0], in: StreamSetting.hostCounts) }
      )
      add("streams", requested.streams.counts.flatMap { problem($0, in: StreamSetting.counts) })
      problems += requested.streamProblems
    } else {
      if let streamCounts, let counts = requested.streams.counts {
        add("streams", problem(counts, in: streamCounts))
      }
      for option in (requested.streams.hasOffloads == nil ? [] : ["offloads"])
        + requested.streams.given
      where streamCounts == nil || !["streams", "wire"].contains(option) {
        problems.append(
          OptionProblem(
            option: option, message: "\(name) has no such option", accepted: "it with stream only"))
      }
    }
    problems += sharedMemoryProblems(requested)
    let usual = requested.defaultStreamCompetitors ?? defaultCompetitors
    guard problems.isEmpty else { throw OptionProblems(problems: problems) }
    let fewOptions: StreamSetting? = streamCounts.map {
      StreamSetting(
        counts: requested.streams.counts ?? $0.fallback,
        link: requested.streams.isWire == true ? .wire : .veth)
    }
    return ScenarioPlan(
      sizes: requested.sizes ?? sizes?.fallback ?? [],
      entries: requested.entries ?? entries?.fallback ?? [],
      batches: requested.batches ?? batches?.fallback ?? [],
      peers: requested.peers ?? peers?.fallback ?? [], workers: requested.workers ?? [],
      wireMTU: requested.wireMTU ?? wireMTU?.fallback.first ?? TwoHostTopology.defaultWireMTU,
      isEncrypted: isEncrypted,
      against: requested.against ?? others + usual, pairs: pairs, pairsMax: pairsMax,
      seconds: seconds,
      streams: hasStreams ? requested.streamSetting : fewOptions,
      sharedMemory: requested.sharedMemorySetting)
  }

  /// Returns a numeric option's range and defaults, or nil if it is unsupported.
  private func setting(_ option: String) -> NumericOptionSpec? {
    switch option {
    case "size": sizes
    case "entries": entries
    case "batch": batches
    case "wire-mtu": wireMTU
    case "workers": workers
    default: peers
    }
  }

  /// Describes an option's valid values.
  func accepted(_ option: String) -> String {
    switch option {
    case "size": sizes?.accepted ?? "no lengths of frames for \(name)"
    case "entries": entries?.accepted ?? "no table sizes for \(name)"
    case "batch": batches?.accepted ?? "no lengths of batches for \(name)"
    case "peers": peers?.accepted ?? "no numbers of peers for \(name)"
    case "workers": workers?.accepted ?? "no numbers of workers for \(name)"
    case "wire-mtu":
      wireMTU.map { "one number of \($0.unit) \($0.interval)" } ?? "no wire's MTU for \(name)"
    case "encrypted": competitorsOfEncrypted != nil ? "true or false" : "no encryption for \(name)"
    case "hosts" where hasStreams: "1 or 2"
    case "streams": (streamCounts ?? StreamSetting.counts).accepted
    case "against":
      competitors.isEmpty
        ? "none, as \(name) has no competitor"
        : listed(competitors + ["none"], "or")
          + (competitorsOfEncrypted.map {
            $0.isEmpty
              ? "" : "; with --encrypted \(listed($0 + optionalCompetitorsOfEncrypted, "or"))"
          } ?? "")
    case "pairs-max": "a whole number from the number of pairs to \(Self.pairsRange.upperBound)"
    case "pairs":
      "a whole number from \(Self.pairsRange.lowerBound) to \(Self.pairsRange.upperBound)"
    default:
      "a number from \(Self.secondsRange.lowerBound) to \(Int(Self.secondsRange.upperBound))"
    }
  }

  /// Returns an error message if the values are invalid.
  func problem(_ numbers: [Int], in setting: NumericOptionSpec) -> String? {
    if numbers.isEmpty { return "no number is given" }
    if numbers.count > Self.valuesMax { return "\(numbers.count) numbers are too many" }
    if let number = numbers.first(where: { !setting.range.contains($0) }) {
      return "\(number) is too \(number < setting.range.lowerBound ? "small" : "large")"
    }
    let repeated = numbers.enumerated().first { numbers[..<$0.offset].contains($0.element) }
    return repeated.map { "\($0.element) is given twice" }
  }

  private func problem(_ names: [String], among competitors: [String]) -> String? {
    for (index, name) in names.enumerated() {
      if names[..<index].contains(name) { return "\(SafeQuoting.text(name)) is given twice" }
      guard !competitors.contains(name) else { continue }
      let nearest = nearestWord(to: name, among: competitors)
      let needsMemif: Bool = hasSharedMemory && SharedMemoryCompetitor(rawValue: name) != nil
      let learnEvent: String =
        needsMemif ? " without --ports memif" : nearest.map { "; did you mean \($0)?" } ?? ""
      return "\(SafeQuoting.text(name)) is not a competitor of \(self.name)\(learnEvent)"
    }
    return nil
  }
}

extension NumericOptionSpec {
  /// A description of the valid values.
  var accepted: String {
    "up to \(ScenarioDescription.valuesMax) numbers of \(unit) \(interval)"
  }

  var interval: String {
    "from \(range.lowerBound) to \(range.upperBound)"
  }
}
