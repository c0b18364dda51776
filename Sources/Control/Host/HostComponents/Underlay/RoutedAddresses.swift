// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork
internal import Inet

extension HostNetworking {
  /// Returns the sources of the default routes over an interface that are addresses of the
  /// loopback. A routed server is known by those, since they outlast any cable.
  func routedAddresses(over name: String) -> [UnderlayAddress] {
    let own: [UnderlayAddress] = ((try? underlayAddresses(of: InterfaceIndex(rawValue: 1))) ?? [])
      .map(\.address).filter { !$0.isAuxiliary && !$0.isLoopback }
    guard !own.isEmpty else { return [] }
    let probes: [UnderlayAddress] = [
      UnderlayAddress(IPv4Address.defaultRouteProbe),
      UnderlayAddress(IPv6Address.defaultRouteProbe),
    ]
    return probes.compactMap { probe in
      guard let source: UnderlayAddress = (try? socketRoute(to: probe))?.sourceAddress,
        own.contains(source), let links: [Link] = try? uplinks(to: probe)
      else { return nil }
      return links.contains { $0.isNamed(name) } ? source : nil
    }
  }
}
