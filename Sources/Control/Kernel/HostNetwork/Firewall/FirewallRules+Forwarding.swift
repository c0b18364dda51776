// SPDX-License-Identifier: Apache-2.0

internal import APICore
package import Inet

extension FirewallRules {
  /// Returns where a port at an address of this host leads, or nil if the port is not forwarded.
  ///
  /// `keepsSource` says whether all targets see an external client's address, whatever `servers`
  /// contains. Without `address`, ports that are bound to one IPv4 address do not match. Private
  /// ports never match.
  package func targets(
    ofPort port: UInt16, at address: IPv4Address?, transport: String
  ) -> (targets: [SocketAddress], keepsSource: Bool)? {
    for one in publications where one.binding.transport.rawValue == transport {
      let offset: UInt16 = port &- one.binding.hostPort
      guard offset < one.binding.count, one.binding.hostAddress ?? address == address,
        one.binding.hostIPv6 == nil || address == nil
      else {
        continue
      }
      return ([SocketAddress(one.target, port: one.binding.port &+ offset)], one.keepsSource)
    }
    let frontend: ServiceFrontend? = (redirected + hostFrontends).compactMap {
      $0.narrowed(to: port)
    }.first {
      $0.key.transport.rawValue == transport && $0.ipv6 == nil
        && $0.scope == nil && $0.key.address ?? address == address
    }
    return frontend.map {
      (
        ($0.localTargets ?? $0.targets).keys.sorted { $0.address < $1.address },
        $0.localTargets != nil
      )
    }
  }

  /// Returns where a private port leads, and the interface on which its clients must arrive.
  package func privatePort(
    _ port: UInt16, at address: UnderlayAddress, transport: String
  ) -> (targets: [SocketAddress], interface: String)? {
    for one in hostFrontends.compactMap({ $0.narrowed(to: port) })
    where one.key.transport.rawValue == transport {
      guard let binding = one.binding, binding.address == address else { continue }
      return (one.targets.keys.sorted { $0.address < $1.address }, binding.interface)
    }
    return nil
  }
}
