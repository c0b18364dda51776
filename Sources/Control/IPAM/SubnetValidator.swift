// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// What a subnet must be like for addresses of it to be given out.
enum SubnetValidator {
  /// Why no address can be allocated from a subnet; nil if one can.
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
