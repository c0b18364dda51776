// SPDX-License-Identifier: Apache-2.0

internal import APICore

/// Identifies the container behind an IPAM owner ID, which changes with each start.
package struct ContainerStartRequest: StrictRequest {
  package static let fields: [(name: String, accepted: String)] = [
    (
      "owner",
      "the path of the network namespace, then a space and the interface unless it is ethwe"
    ),
    ("container", "the container's ID, of at most 512 bytes"),
    ("name", "a name that is unique on the host and that a replacement has too, likewise"),
  ]

  package let owner: String
  package let container: String?
  package let name: String?

  package init(owner: String, container: String?, name: String?) {
    (self.owner, self.container, self.name) = (owner, container, name)
  }

  func check() throws(RequestValidationError) {
    let values: [(field: String, text: String?, limit: Int)] = [
      ("owner", owner, ContainerNamespace.pathLengthMax), ("container", container, 512),
      ("name", name, 512),
    ]
    for (field, text, limit) in values where !(1...limit ~= text?.utf8.count ?? 1) {
      throw Self.invalid(field, "invalid \(field)")
    }
  }
}
