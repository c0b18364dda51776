// SPDX-License-Identifier: Apache-2.0

import Foundation
import Laboratory
import Synchronization

/// A uniquely named network namespace, deleted on deinitialisation.
final class TestNamespace {
  private static let count = Atomic<Int>(0)

  let host: LabHost
  var name: String { host.name }
  var path: String { host.path }

  init(_ suffix: String) throws {
    let number = Self.count.add(1, ordering: .relaxed).newValue
    host = LabHost(name: "weft-\(getpid())-\(number)-\(suffix)")
    Leftovers.add(namespace: name)
    try host.create()
  }

  deinit { delete() }

  /// Deletes the namespace. Idempotent.
  func delete() {
    Self.removeSettings(of: name)
    host.delete()
    Leftovers.forget(namespace: name)
  }

  /// Removes the namespace's files in `/etc/netns`, such as resolv.conf.
  static func removeSettings(of name: String) {
    try? FileManager.default.removeItem(atPath: "/etc/netns/\(name)")
  }

  /// Runs `ip` in the namespace, for example `ip("link set eth0 up")`.
  @discardableResult
  func ip(_ line: String) throws -> String {
    try IntegrationTests.run(["ip", "-n", name] + words(line))
  }

  /// Prefixes a command line with `ip netns exec`.
  func command(_ words: [String]) -> [String] { ["ip", "netns", "exec", name] + words }

  /// Runs a space-separated command line in the namespace and throws if it fails.
  @discardableResult
  func run(_ line: String, limit: Duration = .seconds(90)) throws -> String {
    try run(words(line), limit: limit)
  }

  /// Runs a command in the namespace and throws if it fails.
  @discardableResult
  func run(_ words: [String], limit: Duration = .seconds(90)) throws -> String {
    try IntegrationTests.run(command(words), limit: limit)
  }

  func start(_ words: [String]) throws -> RunningProcess {
    try RunningProcess(command(words))
  }

  /// Returns the interface names, except `lo` and the fast path's helper devices.
  func interfaces() throws -> [String] {
    let own = ["weft-near", "weft-far", "weft-gate", "weft-vx"]
    return try allInterfaces().filter { !own.contains(where: $0.hasPrefix) }
  }

  /// Returns the interface names, except `lo`.
  func allInterfaces() throws -> [String] {
    try links().compactMap { $0["ifname"] as? String }.filter { $0 != "lo" }.sorted()
  }

  /// Returns the parsed output of `ip -j link show`, with statistics.
  func links() throws -> [[String: Any]] {
    try list(json: try run("ip -j -d -s link show"))
  }

  /// Returns an interface's IPv4 addresses in CIDR notation.
  func addresses(of interface: String) throws -> [String] {
    let text = try run("ip -j -4 address show dev \(interface)")
    let found = try list(json: text).flatMap { $0["addr_info"] as? [[String: Any]] ?? [] }
    return found.compactMap { info in
      guard let address = info["local"], let length = info["prefixlen"] else { return nil }
      return "\(address)/\(length)"
    }
  }

  /// Disables TX checksum and segmentation offloads.
  func disableOffloads(of interface: String) throws {
    try run("ethtool -K \(interface) tx off tso off gso off")
  }
}

/// Parses a JSON array of objects. Blank input is an empty array.
func list(json text: String) throws -> [[String: Any]] {
  if text.allSatisfy(\.isWhitespace) { return [] }
  let value = try JSONSerialization.jsonObject(with: Data(text.utf8))
  guard let objects = value as? [[String: Any]] else {
    throw TestbedError("not a list of objects: \(text)")
  }
  // iproute2 prints an empty object for each entry that a filter excludes.
  return objects.filter { !$0.isEmpty }
}
