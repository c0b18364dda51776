// SPDX-License-Identifier: Apache-2.0

import Gob
import Inet

/// The replicated DNS load-balancing settings of all hosts.
///
/// Each host owns a versioned list of settings, and a higher version replaces the whole list. If
/// hosts disagree about a name, the most recent setting wins.
struct DNSBalancingRegistry: Sendable {
  /// The effective settings of one DNS name, merged from all hosts.
  struct Rule: Sendable, Equatable {
    var balancing: BalancingPolicy?
    var weights: [IPv4Address: UInt16] = [:]
  }

  /// One host's balancing policy for a DNS name, or weight for one of its addresses.
  fileprivate struct Setting: Sendable, Hashable {
    /// The weighted address, or nil if the setting is the name's policy.
    var address: IPv4Address?
    /// A weight or an encoded `BalancingPolicy`.
    var value: UInt16
    /// When the setting was made, in Unix seconds.
    var since: Int64
  }

  fileprivate struct HostSettings: Sendable, Equatable {
    var version: Int64 = 0
    /// Keyed by DNS name.
    var settings: [String: [Setting]] = [:]
  }

  /// The maximum number of settings per host.
  static let settingsMax = 10_000

  private let localPeer: PeerName
  private var lists: [PeerName: HostSettings] = [:]
  private var hasUnsentChanges = false
  /// The effective rules, keyed by lower-case fully qualified name.
  private(set) var rules: [String: Rule] = [:]

  init(name: PeerName) { localPeer = name }

  /// Sets a name's balancing policy or an address's weight. A nil `value` removes the setting.
  mutating func set(
    _ value: UInt16?, of hostname: String, at address: IPv4Address?, since: Int64
  ) throws(NameRegistryError) {
    // The last writer must win despite clock skew.
    let latest = lists.values.compactMap { $0.settings[hostname]?.map(\.since).max() }.max()
    let since = max(
      since, min(latest ?? 0, GossipedDNSRecord.versionLimit) + (latest == nil ? 0 : 1))
    var list = lists[localPeer, default: HostSettings()]
    var settings = list.settings[hostname, default: []].filter { $0.address != address }
    if let value { settings.append(Setting(address: address, value: value, since: since)) }
    list.settings[hostname] = settings.isEmpty ? nil : settings
    list.version = GossipedDNSRecord.version(after: list.version)
    let count = list.settings.values.reduce(0) { $0 + $1.count }
    guard count <= DNSBalancingRegistry.settingsMax else { throw .full(count - 1) }
    lists[localPeer] = list
    hasUnsentChanges = true
    resolve([hostname])
  }

  var hosts: [PeerName] { Array(lists.keys) }

  func version(of host: PeerName) -> Int64 { lists[host]?.version ?? 0 }

  /// Returns a host's weights for the names that begin with `prefix`, which is removed.
  func weights(
    of host: PeerName, prefix: String
  ) -> [(name: String, address: IPv4Address, value: UInt16)] {
    (lists[host]?.settings ?? [:]).filter { $0.key.hasPrefix(prefix) }.flatMap { key, settings in
      settings.compactMap { one in
        one.address.map { (String(key.dropFirst(prefix.count)), $0, one.value) }
      }
    }
  }

  /// Removes the settings of departed peers and returns the affected DNS names.
  mutating func forget(_ gone: Set<PeerName>) -> [String] {
    let names = gone.flatMap { lists.removeValue(forKey: $0)?.settings.keys.map { $0 } ?? [] }
    resolve(names)
    return names
  }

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

  // MARK: Wire format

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

  /// The full state, as one gossip payload per host.
  var state: [[UInt8]] { lists.keys.sorted().map { gob($0) } }

  /// Returns this host's encoded settings if they changed since the last call.
  mutating func takeUnsent() -> [[UInt8]] {
    defer { hasUnsentChanges = false }
    return hasUnsentChanges ? [gob(localPeer)] : []
  }

  /// Encodes some of this host's settings. The address is nil for a name's policy.
  func ownSettings(where isIncluded: (String, IPv4Address?) -> Bool) -> [UInt8] {
    var list = HostSettings(version: 1)
    for (name, settings) in lists[localPeer]?.settings ?? [:] {
      list.settings[name] = settings.filter { isIncluded(name, $0.address) }
    }
    return gob(localPeer, list)
  }

  private func gob(_ origin: PeerName, _ settings: HostSettings? = nil) -> [UInt8] {
    var encoder = GobEncoder()
    let list: GobValue = (settings ?? lists[origin] ?? HostSettings()).gobValue(origin: origin)
    encoder.encode(.sequence([list]), as: DNSBalancingRegistry.type)
    return encoder.bytes
  }

  /// Merges received settings. Returns the payloads to relay and the affected DNS names.
  mutating func handle(
    _ payload: [UInt8], from peers: Set<PeerName>
  ) throws(NameRegistryError) -> (onward: [[UInt8]], names: [String]) {
    var onward: [[UInt8]] = []
    var names: [String] = []
    for (origin, list) in try DNSBalancingRegistry.lists(payload) {
      let former = lists[origin, default: HostSettings()]
      if origin == localPeer {
        // Our own list from before a restart, unless it is an echo of the current one.
        guard list.version >= former.version, list != former else { continue }
        lists[localPeer, default: HostSettings()].version = GossipedDNSRecord.version(
          after: list.version)
        hasUnsentChanges = true
      } else if peers.contains(origin), list.version > former.version {
        lists[origin] = list
        onward.append(gob(origin))
        names += Array(former.settings.keys) + Array(list.settings.keys)
      }
    }
    resolve(names)
    return (onward, names)
  }

  private static func lists(
    _ payload: [UInt8]
  ) throws(NameRegistryError) -> [(PeerName, HostSettings)] {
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

extension DNSBalancingRegistry.Setting {
  fileprivate func gobValue(_ hostname: String) -> GobValue {
    .structure(
      GobStructure([
        "Hostname": .string(hostname), "IsWeight": .bool(address != nil),
        "Addr": .uint(UInt64(address?.bits ?? 0)), "Value": .uint(UInt64(value)),
        "Since": .int(since),
      ]))
  }
}

extension DNSBalancingRegistry.HostSettings {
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
    guard 0..<GossipedDNSRecord.versionLimit ~= version,
      values.count <= DNSBalancingRegistry.settingsMax
    else {
      throw GobError(.tooLarge("a version, or a list of rules"), offset: structure.offset)
    }
    for value in values {
      let setting = try value.structure(at: structure.offset)
      let address = UInt32(truncatingIfNeeded: try setting.uint("Addr"))
      settings[try setting.string("Hostname").lowerCasedName, default: []].append(
        DNSBalancingRegistry.Setting(
          address: try setting.bool("IsWeight") ? IPv4Address(bits: address) : nil,
          value: UInt16(truncatingIfNeeded: try setting.uint("Value")),
          since: try setting.int("Since")))
    }
  }
}
