// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import HostNetwork
internal import Inet

/// Follows the host's interfaces for the ports that are open at one address or interface only.
struct PrivatePorts {
  private let host: any HostNetworking
  private let prefix: ContainerIPv6Prefix?
  /// The addresses of each interface; nil while there is no private port.
  private var interfaces: [String: [UnderlayAddress]]?
  /// Why the interfaces could not be read. The earlier ones then stay in use.
  private var error: HostNetworkError?

  init(_ host: any HostNetworking, prefix: ContainerIPv6Prefix?) {
    (self.host, self.prefix) = (host, prefix)
  }

  var isActive: Bool { interfaces != nil }

  mutating func readInterfaces(for frontends: [ServiceFrontend]) {
    do throws(HostNetworkError) {
      interfaces = frontends.contains { $0.scope != nil } ? try host.addressesByInterface() : nil
      error = nil
    } catch {
      self.error = error
    }
  }

  func bind(_ frontends: [ServiceFrontend]) -> [ServiceFrontend] {
    frontends.bound(to: interfaces ?? [:], prefix: prefix)
  }

  func problems(of frontends: [ServiceFrontend]) -> [Problem] {
    if let error {
      return [
        Problem(.privatePortClosed, "cannot read the host's addresses for private ports: \(error)")
      ]
    }
    guard let interfaces else { return [] }
    return frontends.filter(\.isScopeExpected).compactMap { frontend in
      guard let scope = frontend.scope, frontend.bound(to: interfaces, prefix: prefix).isEmpty
      else {
        return nil
      }
      let condition: String =
        switch scope {
        case .interface(let name): "an interface \(name) has an address"
        case .address(let address) where address.isIPv6 && prefix == nil: "ipam.ipv6_prefix is set"
        case .address(let address): "an interface has the address \(address)"
        }
      return Problem(
        .privatePortClosed,
        "the private port \(frontend.key.ports) is closed until \(condition) on this host")
    }
  }
}
