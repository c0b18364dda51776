// SPDX-License-Identifier: Apache-2.0

package import Inet

/// Parses addresses in request paths, with Weave Net's error messages.
package enum URLPathAddressParser {
  package static func address(_ text: String) throws(ErrorReport) -> IPv4Address {
    guard let address = IPv4Address(text) else {
      throw ErrorReport(error: "invalid IP address: \(text)")
    }
    return address
  }

  package static func prefix(_ address: String, _ length: String) throws(ErrorReport) -> IPv4Prefix
  {
    guard let prefix = IPv4Prefix("\(address)/\(length)") else {
      throw ErrorReport(error: "invalid CIDR address: \(address)/\(length)")
    }
    return prefix
  }

  package static func subnet(_ address: String, _ length: String) throws(ErrorReport) -> IPv4Prefix
  {
    let subnet: IPv4Prefix = try prefix(address, length)
    guard subnet.length <= 30 else {
      throw ErrorReport(error: "invalid subnet - smaller than minimum size 4: \(subnet)")
    }
    guard subnet.address == subnet.network else {
      throw ErrorReport(
        error: "invalid subnet - bits after network prefix are not all zero: \(subnet)")
    }
    return subnet
  }
}
