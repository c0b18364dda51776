// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Inet

package struct AddressReservationRequest: StrictRequest {
  package static let fields: [(name: String, accepted: String)] = [
    ("network", "the name or ID of a Docker network"),
    ("name", "the container's name, or any unique word"),
    ("container", "the full ID of the container, if it exists"),
    ("copied", "the address in the mark, if the endpoint is a copy of another container's"),
  ]

  package let network: String
  package let name: String
  package let container: String?
  package var copied: IPv4Address?

  package init(network: String, name: String, container: String?) {
    (self.network, self.name, self.container) = (network, name, container)
  }

  func check() throws(RequestValidationError) {
    let checks: [(field: String, holds: Bool)] = [
      ("network", 1...255 ~= network.utf8.count), ("name", DockerName.isName(name)),
      ("container", container.map { DockerName.isIdentifier($0) } ?? true),
    ]
    for (field, holds) in checks where !holds { throw Self.invalid(field, "invalid \(field)") }
  }
}

/// Docker tells an IPAM driver only the address that an endpoint wants, as with `--ip`. The proxy
/// therefore writes a reserved address into the endpoint, with an option that marks it as Weft's.
package enum AddressMark {
  /// A persistent format. The value is the `name` of the reservation.
  package static let option: String = "weft.reserved"
  /// Tells an `--ip` from the address of a mark that a tool has copied without its option.
  package static let fixedOption: String = "weft.fixed"

  /// Returns an endpoint's settings with the mark. Without an address, any address is allocated.
  package static func marking(
    _ endpoint: JSONValue, name: String, address: IPv4Address?
  ) -> JSONValue {
    var endpoint: JSONValue = endpoint
    endpoint["DriverOpts"][option] = .text(name)
    endpoint["IPAMConfig"]["IPv4Address"] = address.map { .text("\($0)") } ?? .null
    return endpoint
  }
}
