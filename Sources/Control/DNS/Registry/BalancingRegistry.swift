// SPDX-License-Identifier: Apache-2.0

import Gob
import Inet

/// How names are balanced, as all hosts have set it.
///
/// Each host has one list of rules and a number that grows when it changes; the list with the
/// higher number replaces the other as a whole. Where hosts differ about a name, the latest rule
/// counts.
struct BalancingRegistry: Sendable {
  /// What all hosts' rules come to for one name.
  struct Rule: Sendable, Equatable {
    var balancing: BalancingPolicy?
    var weights: [IPv4Address: UInt16] = [:]
  }

  /// What one host set for a name, or for one of its addresses.
  fileprivate struct Setting: Sendable, Hashable {
    /// Nil: it is about the name.
    var address: IPv4Address?
    /// A weight, or the number of a way to balance.
    var value: UInt16
    /// Seconds since 1970.
    var since: Int64
  }

  fileprivate struct HostSettings: Sendable, Equatable {
    var version: Int64 = 0
    var settings: [String: [Setting]] = [:]
  }

  /// Settings that one host can have.
  static let settingsMax = 10_000

  private let name: PeerName
  private var lists: [PeerName: HostSettings] = [:]
  private var isUnsent = false
  /// By name, in lower case and with a dot at the end.
  private(set) var rules: [String: Rule] = [:]

  init(name: PeerName) { self.name = name }

  /// Sets the balancing of a name, or the weight of one of its addresses; nil takes it back.
  mutating func set(
    _ value: UInt16?, of hostname: String, at address: IPv4Address?, since: Int64
  ) throws(NameError) {
    // Whoever was last counts, whatever the clocks of others say.
    let latest = lists.values.compactMap { $0.settings[hostname]?.map(\.since).max() }.max()
    let since = max(since, min(latest ?? 0, NameEntry.versionLimit) + (latest == nil ? 0 : 1))
    var list = lists[name, default: HostSettings()]
    var settings = list.settings[hostname, default: []].filter { $0.address != address }
    if let value { settings.append(Setting(address: address, value: value, since: since)) }
    list.settings[hostname] = settings.isEmpty ? nil : settings
    list.version = NameEntry.version(after: list.version)
    let count = list.settings.values.reduce(0) { $0 + $1.count }
    guard count <= BalancingRegistry.settingsMax else { throw .full(count - 1) }
    lists[name] = list
    isUnsent = true
    resolve([hostname])
  }

  /// Forgets what hosts have set; gives the names that it was about.
  mutating func forget(_ gone: Set<PeerName>) -> [String] {
    let names = gone.flatMap { lists.removeValue(forKey: $0)?.settings.keys.map { $0 } ?? [] }
    resolve(names)
    return names
  }

  /// Works out the rules of some names.
  private mutating func resolve(_ names: some Sequence<String>) {
    for name in Set(names) {
      let settings = lists.flatMap { origin, list in
        list.settings[name, default: []].map { (origin, $0) }
      }.sorted { ($0.1.since, $0.0) < ($1.1.since, $1.0) }
      var rule = Rule()
      for (_, setting) in settings {
        if let address = setting.address {
          rule.weights[address] = setting.value
        } else {
          rule.balancing = BalancingPolicy(number: UInt64(setting.value))
        }
      }
      rules[name] = settings.isEmpty ? nil : rule
    }
  }

  // MARK: On the wire

  private static let type = GobType.sequence(
    element: .structure(
      name: "BalancingList",
      fields: [
        GobField("Origin", .uint), GobField("Version", .int),
        GobField(
          "Settings",
          .sequence(
            element: .structure(
              name: "BalancingSetting",
              fields: [
                GobField("Hostname", .string), GobField("IsWeight", .bool), GobField("Addr", .uint),
                GobField("Value", .uint), GobField("Since", .int),
              ]))),
      ]))

  /// All lists, each as a message.
  var state: [[UInt8]] { lists.keys.sorted().map { gob([$0]) } }

  /// This host's list, if it changed since the last call.
  mutating func takeUnsent() -> [[UInt8]] {
    defer { isUnsent = false }
    return isUnsent ? [gob([name])] : []
  }

  private func gob(_ origins: [PeerName]) -> [UInt8] {
    var encoder = GobEncoder()
    let values = origins.map { lists[$0, default: HostSettings()].gobValue(origin: $0) }
    encoder.encode(.sequence(values), as: BalancingRegistry.type)
    return encoder.bytes
  }

  /// Merges lists; gives those that were news as messages, and the names that they are about.
  mutating func handle(
    _ payload: [UInt8], from peers: Set<PeerName>
  ) throws(NameError) -> (onward: [[UInt8]], names: [String]) {
    var onward: [[UInt8]] = []
    var names: [String] = []
    for (origin, list) in try BalancingRegistry.lists(payload) {
      let former = lists[origin, default: HostSettings()]
      if origin == name {
        // From before a restart, unless it is what we said ourselves.
        guard list.version >= former.version, list != former else { continue }
        lists[name, default: HostSettings()].version = NameEntry.version(after: list.version)
        isUnsent = true
      } else if peers.contains(origin), list.version > former.version {
        lists[origin] = list
        onward.append(gob([origin]))
        names += Array(former.settings.keys) + Array(list.settings.keys)
      }
    }
    resolve(names)
    return (onward, names)
  }

  private static func lists(_ payload: [UInt8]) throws(NameError) -> [(PeerName, HostSettings)] {
    do throws(GobError) {
      var decoder = GobDecoder(payload)
      guard let value = try decoder.next() else { throw GobError(.truncated, offset: 0) }
      return try value.sequence(at: 0).map { value throws(GobError) in
        let list = try value.structure(at: 0)
        return (PeerName(bits: try list.uint("Origin")), try HostSettings(list))
      }
    } catch {
      throw .unreadable(error)
    }
  }
}

extension BalancingRegistry.Setting {
  fileprivate func gobValue(_ hostname: String) -> GobValue {
    .structure(
      GobStructure([
        "Hostname": .string(hostname), "IsWeight": .bool(address != nil),
        "Addr": .uint(UInt64(address?.bits ?? 0)), "Value": .uint(UInt64(value)),
        "Since": .int(since),
      ]))
  }
}

extension BalancingRegistry.HostSettings {
  fileprivate func gobValue(origin: PeerName) -> GobValue {
    var values: [GobValue] = []
    for (hostname, settings) in settings.sorted(by: { $0.key < $1.key }) {
      values += settings.map { $0.gobValue(hostname) }
    }
    return .structure(
      GobStructure([
        "Origin": .uint(origin.bits), "Version": .int(version), "Settings": .sequence(values),
      ]))
  }

  fileprivate init(_ structure: GobStructure) throws(GobError) {
    version = try structure.int("Version")
    let values = try structure.sequence("Settings")
    guard 0..<NameEntry.versionLimit ~= version, values.count <= BalancingRegistry.settingsMax
    else {
      throw GobError(.tooLarge("a version, or a list of rules"), offset: structure.offset)
    }
    for value in values {
      let setting = try value.structure(at: structure.offset)
      let address = UInt32(truncatingIfNeeded: try setting.uint("Addr"))
      settings[try setting.string("Hostname").lowerCasedName, default: []].append(
        BalancingRegistry.Setting(
          address: try setting.bool("IsWeight") ? IPv4Address(bits: address) : nil,
          value: UInt16(truncatingIfNeeded: try setting.uint("Value")),
          since: try setting.int("Since")))
    }
  }
}
