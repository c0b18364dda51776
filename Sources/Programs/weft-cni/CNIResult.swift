// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials
import Inet

/// The result of `ADD`, also passed along a plugin chain as `prevResult`.
struct CNIResult: Codable {
  struct Interface: Codable {
    var name: String
    var mac: String?
    /// The container's network namespace path; nil for a host interface.
    var sandbox: String?
    // Decoded so that other plugins' values are passed on.
    var mtu: Int?
    var socketPath: String?
    var pciID: String?
  }

  struct Address: Codable {
    var address: String
    var gateway: String?
    /// An index into `interfaces`.
    var interface: Int?
    /// The IP version; used only before CNI 1.0.
    var version: String?
  }

  var cniVersion: String?
  var interfaces: [Interface]?
  var ips: [Address]?
  var routes: [CNIInvocation.Configuration.Route]?
  var dns: CNIInvocation.Configuration.Resolver?

  /// Builds the `ips` list for a CNI version, appending the derived IPv6 addresses if `ipv6` is
  /// set.
  static func addresses(
    _ prefixes: [IPv4Prefix], gateway: IPv4Address?, alsoIn ipv6: ContainerIPv6Prefix?,
    interface: Int?,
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

  /// Returns the result as JSON.
  func written() throws(PluginError) -> String {
    do { return String(decoding: try JSONCoding.compact(self), as: UTF8.self) } catch {
      throw PluginError(.unreadable, "the result cannot be written: \(error)")
    }
  }
}
