// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

/// The source and destination of a TCP test stream.
enum StreamPath: String, CaseIterable, Sendable, ExpressibleByArgument {
  /// Between containers of two hosts.
  case overlay
  /// Between containers of one host.
  case local
  /// From a container to an external machine, masqueraded.
  case outward
  /// From an external machine to a published port.
  case inward
  /// From the host to its own container.
  case host

  /// Whether the path goes through the host's NAT.
  var isTranslated: Bool { self == .outward || self == .inward }

  /// Whether the path leaves the host.
  var hasLink: Bool { self == .overlay || isTranslated }

  /// The equivalent kernel competitor.
  var kernelRival: StreamCompetitor { self == .overlay ? .kernelVXLAN : .kernelBridge }

  /// The path's name in results.
  var measureName: String {
    switch self {
    case .overlay: "two-hosts"
    case .local: "one-host"
    case .outward, .inward, .host: rawValue
    }
  }
}

/// The forwarding mode of a Weft host in the `stream` scenario.
enum StreamDatapath: String, CaseIterable, Sendable, ExpressibleByArgument {
  case automatic
  /// Workers forward all frames, using AF_XDP on every port.
  case engine
  /// As `automatic`, but with AF_XDP on the underlay.
  case xdpUnderlay = "xdp-underlay"
}

/// The layers that use IPv6.
enum StreamIPv6Layers: String, CaseIterable, Sendable, ExpressibleByArgument {
  /// Container traffic.
  case inside
  /// The underlay.
  case outside
  case both

  var isInside: Bool { self != .outside }
  var isOutside: Bool { self != .inside }
}

/// The competitors of `stream`.
enum StreamCompetitor: String, CaseIterable, Sendable {
  case kernelVXLAN = "kernel-vxlan"
  case kernelBridge = "kernel-bridge"
  case wireGuard = "wireguard-go"
  case kernelWireGuard = "kernel-wireguard"
  case engine
  case otherBuild = "other-build"

  var isWireGuard: Bool { self == .wireGuard || self == .kernelWireGuard }

  /// The supported paths. The first is the default.
  var paths: [StreamPath] {
    switch self {
    case .kernelVXLAN, .wireGuard, .kernelWireGuard: [.overlay]
    case .kernelBridge: [.local, .outward, .inward, .host]
    case .engine, .otherBuild: StreamPath.allCases
    }
  }
}

/// Unvalidated options of the `stream` scenario. Omitted options are nil.
struct StreamOptions: Equatable, Sendable {
  var hasOffloads: Bool?
  var hostCount: Int?
  var paths: [StreamPath]?
  var counts: [Int]?
  var isBothWays: Bool?
  var hasTunnelSegmentation: Bool?
  var isWire: Bool?
  var isRoundTrip: Bool?
  var isIsolated: Bool?
  var datapaths: [StreamDatapath]?
  var ipv6: StreamIPv6Layers?

  /// The names of the options given, other than `offloads`.
  var given: [String] {
    let options: [(name: String, isGiven: Bool)] = [
      ("hosts", hostCount != nil), ("path", paths != nil), ("streams", counts != nil),
      ("both-ways", isBothWays != nil), ("tunnel-segmentation", hasTunnelSegmentation != nil),
      ("wire", isWire != nil), ("round-trip", isRoundTrip != nil), ("isolation", isIsolated != nil),
      ("datapath", datapaths != nil), ("ipv6", ipv6 != nil),
    ]
    return options.filter { $0.isGiven }.map { $0.name }
  }

  /// The paths given by `--path` or implied by `--hosts`.
  var namedPaths: [StreamPath]? { paths ?? hostCount.map { [$0 == 1 ? .local : .overlay] } }
}

/// Validated settings for TCP streams through complete daemons.
struct StreamSetting: Equatable, Sendable {
  /// The segmentation behaviour of the link between two machines.
  enum Link: Equatable, Sendable {
    /// Passes all GSO packets unsegmented.
    case veth
    /// Segments only tunnelled GSO packets.
    case cut
    /// Segments all packets, like a physical link. The receiver uses GRO.
    case wire
  }

  /// The paths to measure, or nil for each competitor's default.
  var paths: [StreamPath]?
  /// The numbers of concurrent streams per direction to measure.
  var counts: [Int] = [1]
  var isBothWays: Bool = false
  var link: Link = .veth
  var isEncrypted: Bool = false
  /// Whether requests and responses are timed instead of a stream.
  var isRoundTrip: Bool = false
  var isIsolated: Bool = false
  /// One mode for both hosts, or the sender's followed by the receiver's.
  var datapaths: [StreamDatapath] = [.automatic]
  /// The path of `weftd`, or nil for the one next to pktbench.
  var program: String?
  /// Nil if all is IPv4.
  var ipv6: StreamIPv6Layers?

  static let hostCounts = NumericOptionSpec(range: 1...2, fallback: [2], unit: "hosts")
  static let counts = NumericOptionSpec(range: 1...16, fallback: [1], unit: "streams")

  /// Pairs each path with each competitor that supports it.
  func testCases(against competitors: [StreamCompetitor]) -> [StreamTestCase] {
    guard !competitors.isEmpty else { return (paths ?? [.overlay]).map { testCase(on: $0, nil) } }
    guard let paths else { return competitors.map { testCase(on: $0.paths[0], $0) } }
    return paths.flatMap { path in
      competitors.filter { $0.paths.contains(path) }.map { testCase(on: path, $0) }
    }
  }

  /// Clears settings that do not apply to the path, and enables encryption against WireGuard.
  private func testCase(on path: StreamPath, _ competitor: StreamCompetitor?) -> StreamTestCase {
    var setting: StreamSetting = self
    setting.isEncrypted = path == .overlay && (isEncrypted || competitor?.isWireGuard == true)
    if link == .cut ? path != .overlay : !path.hasLink { setting.link = .veth }
    if path != .overlay { setting.datapaths = Array(datapaths.prefix(1)) }
    return StreamTestCase(path: path, competitor: competitor, setting: setting)
  }
}

/// One path to measure, with an optional competitor.
struct StreamTestCase: Equatable, Sendable {
  let path: StreamPath
  let competitor: StreamCompetitor?
  let setting: StreamSetting

  /// Returns the result name for `count` concurrent streams.
  func name(count: Int) -> String {
    let isUsual: Bool = setting.datapaths.allSatisfy { $0 == .automatic }
    let parts: [String?] = [
      "stream", path.measureName, setting.isEncrypted ? "encrypted" : nil,
      setting.isIsolated ? "isolated" : nil, setting.ipv6.map { "ipv6-\($0.rawValue)" },
      isUsual ? nil : setting.datapaths.map { $0.rawValue }.joined(separator: "-to-"),
      setting.link == .cut ? "cut" : nil, setting.link == .wire ? "wire" : nil,
      setting.isBothWays ? "both-ways" : nil, setting.isRoundTrip ? "round-trip" : "x\(count)",
    ]
    return parts.compactMap { $0 }.joined(separator: ".")
  }
}

extension ScenarioRequest {
  private var competitors: [StreamCompetitor] {
    (against ?? []).compactMap { StreamCompetitor(rawValue: $0) }
  }

  /// The given options that require complete daemons.
  private var optionsOfDaemons: [String] {
    var options: [String] = streams.given
    if isEncrypted == true { options.append("encrypted") }
    if sharedMemory.program != nil { options.append("weftd") }
    if competitors.contains(where: { $0 != .kernelVXLAN }) { options.append("against") }
    return options
  }

  /// The kernel competitors for the requested paths, or nil if no path was given.
  var defaultStreamCompetitors: [String]? {
    streams.namedPaths.map { paths in
      StreamCompetitor.allCases.filter { competitor in
        paths.contains { $0.kernelRival == competitor }
      }
      .map { $0.rawValue }
    }
  }

  /// The stream settings with defaults applied, or nil if offloads are off.
  var streamSetting: StreamSetting? {
    guard streams.hasOffloads ?? !optionsOfDaemons.isEmpty else { return nil }
    let link: StreamSetting.Link =
      streams.isWire == true ? .wire : streams.hasTunnelSegmentation == false ? .cut : .veth
    return StreamSetting(
      paths: streams.namedPaths, counts: streams.counts ?? [1],
      isBothWays: streams.isBothWays ?? false, link: link, isEncrypted: isEncrypted ?? false,
      isRoundTrip: streams.isRoundTrip ?? false, isIsolated: streams.isIsolated ?? false,
      datapaths: streams.datapaths ?? [.automatic], program: sharedMemory.program,
      ipv6: streams.ipv6)
  }

  /// Conflicts among the `stream` options.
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
    if setting.link == .wire, streams.hasTunnelSegmentation == true {
      add("tunnel-segmentation", "a wire takes no GSO packets", "off, or leave it out")
    }
    if setting.isRoundTrip, setting.isBothWays || setting.counts != [1] {
      add("round-trip", "one request is under way at a time", "it without --streams or --both-ways")
    }
    if setting.ipv6 != nil,
      setting.isIsolated
        || setting.testCases(against: competitors).contains(where: {
          $0.path != .overlay || $0.competitor?.isWireGuard == true
        })
    {
      add(
        "ipv6", "it is measured in VXLAN or sleeve between two hosts",
        "it without --isolation, WireGuard and other paths")
    }
    if !(1...2).contains(setting.datapaths.count) {
      add(
        "datapath", "\(setting.datapaths.count) names are given",
        "one for both hosts, or the sender's and the receiver's")
    }
    return problems + (setting.paths.map { self.problems(of: $0, setting) } ?? [])
  }

  /// Returns conflicts between the requested paths and the other settings.
  private func problems(of paths: [StreamPath], _ setting: StreamSetting) -> [OptionProblem] {
    guard streams.paths == nil || streams.hostCount == nil else {
      return [OptionProblem(option: "hosts", message: "--path says it", accepted: "one of the two")]
    }
    var problems: [OptionProblem] = []
    func add(_ message: String, _ accepted: [StreamPath], hosts: String = "2") {
      let names: String = accepted.map { $0.rawValue }.joined(separator: ", ")
      problems.append(
        streams.paths == nil
          ? OptionProblem(option: "hosts", message: message, accepted: hosts)
          : OptionProblem(option: "path", message: message, accepted: names))
    }
    guard !paths.isEmpty, Set(paths).count == paths.count else {
      add(paths.isEmpty ? "no path is given" : "a path is given twice", StreamPath.allCases)
      return problems
    }
    for competitor in competitors where Set(competitor.paths).isDisjoint(with: paths) {
      let hosts: String = "\(competitor.paths == [.overlay] ? 2 : 1), or leave it out"
      add("\(competitor.rawValue) is for another path", competitor.paths, hosts: hosts)
    }
    guard problems.isEmpty else { return problems }
    let covered: [StreamPath] = StreamPath.allCases.filter { path in
      competitors.isEmpty || competitors.contains { $0.paths.contains(path) }
    }
    for path in paths where !covered.contains(path) {
      add("no competitor has \(path.rawValue); \(path.kernelRival.rawValue) does", covered)
    }
    let needsOverlay: Bool =
      setting.isEncrypted || setting.link == .cut || setting.datapaths.count == 2
    if needsOverlay, !paths.contains(.overlay) {
      add("one host has no tunnel to encrypt or to cut for, and one datapath", [.overlay])
    }
    if setting.link == .wire, !paths.contains(where: { $0.hasLink }) {
      add("nothing leaves the host, so there is no wire", StreamPath.allCases.filter { $0.hasLink })
    }
    if setting.isBothWays, paths.contains(where: { $0.isTranslated }) {
      add("NAT lets streams begin at one end only", StreamPath.allCases.filter { !$0.isTranslated })
    }
    return problems
  }
}
