// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// Checks that a subnet is suitable for allocation.
enum SubnetValidator {
  /// Returns an error message, or nil if the subnet is valid.
  static func problem(of subnet: IPv4Prefix) -> String? {
    if subnet.length > 30 {
      return "a subnet has at least 4 addresses, so its length is at most 30"
    }
    guard subnet.address == subnet.network else {
      return "host bits are set; the subnet is \(subnet.network)/\(subnet.length)"
    }
    return nil
  }
}
