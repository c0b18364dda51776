// SPDX-License-Identifier: Apache-2.0

/// What was said about streams through whole daemons; nil where nothing was.
struct StreamWishes: Equatable, Sendable {
  var hasOffloads: Bool?
  var hostCount: Int?
  var counts: [Int]?
  var isBothWays: Bool?
  var hasTunnelSegmentation: Bool?

  /// The options beside `offloads` that were given.
  var given: [String] {
    let options: [(name: String, isGiven: Bool)] = [
      ("hosts", hostCount != nil), ("streams", counts != nil), ("both-ways", isBothWays != nil),
      ("tunnel-segmentation", hasTunnelSegmentation != nil),
    ]
    return options.filter { $0.isGiven }.map { $0.name }
  }
}

/// Which streams go through whole daemons, and between whom.
struct StreamSetting: Equatable, Sendable {
  var hostCount: Int = 2
  /// Streams at a time in each direction; each number is measured.
  var counts: [Int] = [1]
  var isBothWays: Bool = false
  /// Whether the wire takes a tunnel's GSO packets whole.
  var hasTunnelSegmentation: Bool = true
  var isEncrypted: Bool = false

  static let hostCounts: NumberSetting = NumberSetting(range: 1...2, fallback: [2], unit: "hosts")
  static let counts: NumberSetting = NumberSetting(range: 1...16, fallback: [1], unit: "streams")

  /// What it is beside a competitor, some of which can do only one thing.
  func beside(_ rival: StreamRival?) -> StreamSetting {
    var setting: StreamSetting = self
    setting.hostCount = rival?.hostCount ?? hostCount
    setting.isEncrypted = setting.hostCount > 1 && (isEncrypted || rival == .wireGuard)
    setting.hasTunnelSegmentation = hasTunnelSegmentation || setting.hostCount == 1
    return setting
  }

  /// What so many streams are called in results.
  func name(count: Int) -> String {
    let parts: [String?] = [
      "stream", hostCount == 1 ? "one-host" : "two-hosts", isEncrypted ? "encrypted" : nil,
      hasTunnelSegmentation ? nil : "cut", isBothWays ? "both-ways" : nil, "x\(count)",
    ]
    return parts.compactMap { $0 }.joined(separator: ".")
  }
}

/// The competitors of `stream`.
enum StreamRival: String, CaseIterable, Sendable {
  case kernelVXLAN = "kernel-vxlan"
  case kernelBridge = "kernel-bridge"
  case wireGuard = "wireguard-go"
  case engine
  case otherBuild = "other-build"

  /// How many hosts it is for; nil: one or two.
  var hostCount: Int? {
    switch self {
    case .kernelBridge: 1
    case .kernelVXLAN, .wireGuard: 2
    case .engine, .otherBuild: nil
    }
  }
}

extension ScenarioWishes {
  private var rivals: [StreamRival] { (against ?? []).compactMap { StreamRival(rawValue: $0) } }

  /// Those that were given and that only whole daemons can follow.
  private var optionsOfDaemons: [String] {
    var options: [String] = streams.given
    if isEncrypted == true { options.append("encrypted") }
    if rivals.contains(where: { $0 != .kernelVXLAN }) { options.append("against") }
    return options
  }

  /// What they mean to `stream`; nil without offloads.
  var streamSetting: StreamSetting? {
    guard streams.hasOffloads ?? !optionsOfDaemons.isEmpty else { return nil }
    return StreamSetting(
      hostCount: streams.hostCount ?? 2, counts: streams.counts ?? [1],
      isBothWays: streams.isBothWays ?? false,
      hasTunnelSegmentation: streams.hasTunnelSegmentation ?? true,
      isEncrypted: isEncrypted ?? false)
  }

  /// Which of them do not go together in `stream`.
  var streamProblems: [OptionProblem] {
    var problems: [OptionProblem] = []
    func add(_ option: String, _ message: String, _ accepted: String) {
      problems.append(OptionProblem(option: option, message: message, accepted: accepted))
    }
    guard let setting = streamSetting else {
      for option in optionsOfDaemons {
        add(option, "this is not measured without offloads", "the same with --offloads on")
      }
      return problems
    }
    if sizes != nil { add("size", "each side has its usual MTU", "the same with --offloads off") }
    for rival in rivals {
      guard let count = rival.hostCount, count != streams.hostCount ?? count else { continue }
      add("hosts", "\(rival.rawValue) has another number of hosts", "\(count), or leave it out")
    }
    if setting.hostCount == 1, setting.isEncrypted || !setting.hasTunnelSegmentation {
      add("hosts", "one host has no wire to encrypt or to cut for", "2")
    }
    return problems
  }
}
