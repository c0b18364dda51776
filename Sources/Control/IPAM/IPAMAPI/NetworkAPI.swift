// SPDX-License-Identifier: Apache-2.0

package import Inet

extension API {
  package static let listNetworks = APIRequest<Void, [NetworkReport]>(
    .get, "/networks", input: .empty, output: .json,
    summary: "Lists the cluster's named networks.")

  package static let claimNetwork = APIRequest<NetworkRequest, IPv4Prefix>(
    .post, "/networks", input: .json { try $0.check() }, output: .json, traits: [.cancellable],
    summary: "Returns a named network's subnet, which the cluster chooses on first use.",
    waitTime: { _ in NetworkRequest.timeout })
}

/// A named network. A name appears twice if both sides of a partition created the network.
package struct NetworkReport: Codable, Sendable, Equatable {
  package enum State: String, Codable, Sendable {
    case ok
    /// An older network has the same name and another subnet.
    case split
    /// An older network has another name and an overlapping subnet.
    case blocked
  }

  package var name: String
  package var subnet: IPv4Prefix
  package var state: State
  /// The nicknames of the hosts that have the network.
  package var hosts: [String]

  package init(name: String, subnet: IPv4Prefix, state: State, hosts: [String]) {
    (self.name, self.subnet, self.state, self.hosts) = (name, subnet, state, hosts)
  }
}

/// Declares that this host uses a named network.
package struct NetworkRequest: StrictRequest {
  package static let fields: [(name: String, accepted: String)] = [
    ("name", "a name of 1 to 128 letters, digits, '_', '.' and '-'"),
    ("subnet", "a subnet like 10.40.0.0/22, or none to let the cluster choose"),
    ("podman", "the name of the podman network that uses the subnet"),
  ]
  /// The driver or IPAM option that holds a network's name in the cluster.
  package static let option: String = "name"
  /// Shorter than Docker's timeout for a driver call.
  package static let timeout: Duration = .seconds(20)

  package var name: String
  /// The subnet to claim; nil lets the cluster choose.
  package var subnet: IPv4Prefix?
  /// The name of the podman network that uses the subnet, if any.
  package var podman: String?

  package init(name: String, subnet: IPv4Prefix? = nil, podman: String? = nil) {
    (self.name, self.subnet, self.podman) = (name, subnet, podman)
  }

  /// Where rootful podman stores its networks by default.
  package static let podmanDirectory: String = "/etc/containers/networks"

  package static func isName(_ text: String) -> Bool {
    1...128 ~= text.utf8.count
      && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "_.-".contains($0)) }
  }

  package func check() throws(RequestValidationError) {
    for text in [name, podman ?? name] where !Self.isName(text) {
      throw RequestValidationError(
        "'\(text.prefix(64))' is not a valid network name", accepted: Self.accepted("name"))
    }
    if let subnet, let problem = AddressArgument.problem(ofSubnet: subnet) {
      throw RequestValidationError("\(subnet) \(problem)", accepted: Self.accepted("subnet"))
    }
  }
}
