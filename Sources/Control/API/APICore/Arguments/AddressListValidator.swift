// SPDX-License-Identifier: Apache-2.0

package import Inet

/// Validation and ordering of a request's address list.
package enum AddressListValidator {
  /// Merges static (`typed`) and allocated (`found`) addresses into the order of the arguments.
  package static func arranged(
    _ typed: [IPv4Prefix], _ found: [IPv4Prefix], as arguments: [AddressArgument]
  ) -> [IPv4Prefix] {
    var (typed, found) = (typed[...], found[...])
    var seen: Set<AddressArgument> = []
    let addresses = arguments.compactMap { argument in
      guard seen.insert(argument).inserted else { return nil as IPv4Prefix? }
      return if case .address = argument { typed.popFirst() } else { found.popFirst() }
    }
    return addresses + typed + found
  }

  /// Validates the arguments and splits them into static addresses and subnets. An empty list
  /// yields the default subnet (nil).
  package static func sorted(
    _ arguments: [AddressArgument]
  ) throws(RequestValidationError) -> (addresses: [IPv4Prefix], subnets: [IPv4Prefix?]) {
    var (addresses, subnets): ([IPv4Prefix], [IPv4Prefix?]) = ([], [])
    for (index, argument) in arguments.enumerated() {
      switch argument {
      case .address(let prefix):
        try check(prefix, at: index, after: addresses[...])
        addresses.append(prefix)
      case .defaultSubnet: if !subnets.contains(nil) { subnets.append(nil) }
      case .subnet(let subnet):
        if let problem = AddressArgument.problem(ofSubnet: subnet) {
          throw RequestValidationError(
            "\(subnet) \(problem)", field: "addresses[\(index)]",
            accepted: "a subnet like net:10.40.0.0/24")
        }
        if !subnets.contains(subnet) { subnets.append(subnet) }
      }
    }
    return (addresses, arguments.isEmpty ? [nil] : subnets)
  }

  /// Throws for the first duplicate or invalid host address.
  package static func check(_ addresses: [IPv4Prefix]) throws(RequestValidationError) {
    for (index, prefix) in addresses.enumerated() {
      try check(prefix, at: index, after: addresses[..<index])
    }
  }

  private static func check(
    _ prefix: IPv4Prefix, at index: Int, after earlier: ArraySlice<IPv4Prefix>
  ) throws(RequestValidationError) {
    guard let mistake = validationError(prefix, after: earlier) else { return }
    throw RequestValidationError(
      "\(prefix) \(mistake)", field: "addresses[\(index)]",
      accepted: "a host's unicast address with a prefix length of 1 to 32 like 10.32.0.1/12")
  }

  private static func validationError(
    _ prefix: IPv4Prefix, after earlier: ArraySlice<IPv4Prefix>
  ) -> String? {
    if prefix.length == 0 { return "makes every address on-link" }
    if !prefix.address.isUnicast { return "is not a unicast address" }
    if prefix.length <= 30 {
      if prefix.address == prefix.network { return "is the address of the subnet itself" }
      if prefix.address == prefix.broadcast { return "is the subnet's broadcast address" }
    }
    if earlier.contains(where: { $0.address == prefix.address }) { return "is given twice" }
    return nil
  }
}
