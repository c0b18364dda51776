// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Inet
import Reports

/// What came of `ADD`; also what a plugin gives to the next one.
struct CNIResult: Codable {
  struct Interface: Codable {
    var name: String
    var mac: String?
    var sandbox: String?
    // What other plugins say of theirs is handed on.
    var mtu: Int?
    var socketPath: String?
    var pciID: String?
  }

  struct Address: Codable {
    var address: String
    var gateway: String?
    var interface: Int?
    /// Only before version 1.0.
    var version: String?
  }

  var cniVersion: String?
  var interfaces: [Interface]?
  var ips: [Address]?
  var routes: [CNIInvocation.Configuration.Route]?
  var dns: CNIInvocation.Configuration.Resolver?

  /// Addresses in the words of a version, and with a prefix those of IPv6 behind them.
  static func addresses(
    _ prefixes: [IPv4Prefix], gateway: IPv4Address?, alsoIn ipv6: ClusterPrefix?, interface: Int?,
    for version: String
  ) -> [Address] {
    let first: [Address] = prefixes.map { prefix in
      Address(
        address: "\(prefix)", gateway: gateway.map { "\($0)" }, interface: interface,
        version: version.hasPrefix("0.") ? "4" : nil)
    }
    guard let ipv6 else { return first }
    return first
      + prefixes.map { prefix in
        Address(
          address: "\(ipv6.prefix(of: prefix))", gateway: gateway.map { "\(ipv6.address(of: $0))" },
          interface: interface, version: version.hasPrefix("0.") ? "6" : nil)
      }
  }

  /// As it is written.
  func written() throws(PluginError) -> String {
    do { return String(decoding: try JSONCoding.compact(self), as: UTF8.self) } catch {
      throw PluginError(.unreadable, "the result cannot be written: \(error)")
    }
  }
}
