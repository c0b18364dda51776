// SPDX-License-Identifier: Apache-2.0

/// Compose's `interface_name`, which Docker itself applies only for its built-in drivers.
package enum DockerInterfaceName {
  /// The endpoint option that carries the name.
  package static let option: String = "com.docker.network.endpoint.ifname"

  /// Whether Weft can give an interface this name. Docker numbers its own interfaces from `eth0`,
  /// in an arbitrary order, and a start fails if such a name is taken.
  package static func isUsable(_ name: String, networkCount: Int) -> Bool {
    guard name.hasPrefix("eth"), UInt(name.dropFirst(3)) != nil else { return true }
    return name == "eth0" && networkCount <= 1
  }
}
