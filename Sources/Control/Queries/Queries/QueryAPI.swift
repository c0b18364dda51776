// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials
package import HostAPI
package import Inet

extension API {
  /// The output is a `ClusterAnswer` of the inner request's output.
  package static let query = APIRequest<ClusterQuery, Data>(
    .post, "/queries", input: .json(), output: .bytes("application/json"), traits: [.cancellable],
    summary: """
      [Sends a request to other hosts](flows.md#queries-in-the-api). Returns \
      `hosts`, each with a `response` or a `failure`.
      """, bodyLengthMax: 256 << 10)

  /// With `client`, the name is that client's destination, and a service precedes a container.
  package static let locate = APIRequest<(name: String, client: String?), [LocationReport]>(
    .get, "/locations/{name}",
    input: APIRequestCodec<String>.path.form(
      ["client"],
      encode: { input in
        let query: String? = input.client.map { FormParameters([("client", $0)]).encoded }
        return RequestParts(path: [input.name], query: query ?? "")
      }, decode: { (name: $0, client: $1.values(of: "client").first) }), output: .json,
    summary: "Lists the addresses of a container, a host or a service's replicas, with their hosts."
  )

  package static let checkHost = APIRequest<Void, [HostCheckResult]>(
    .get, "/doctor", input: .empty, output: .json,
    summary: "Checks the configuration and the host, as `weft doctor` does.")
}

/// An element of the response to `GET /locations/{name}`: an overlay address and its host.
package struct LocationReport: Codable, Equatable, Sendable {
  package enum Kind: String, Codable, Sendable {
    case container, host, replica
  }

  package let kind: Kind
  package let address: IPv4Prefix
  package let host: PeerName
  /// Whether `host` is the host that answered.
  package let local: Bool
  /// Whether all hosts know the queried name, unlike a Docker ID or a network namespace.
  package let isNameShared: Bool

  package init(_ kind: Kind, _ address: IPv4Prefix, host: PeerName, local: Bool, isNameShared: Bool)
  {
    (self.kind, self.address, self.host) = (kind, address, host)
    (self.local, self.isNameShared) = (local, isNameShared)
  }

  private enum CodingKeys: String, CodingKey {
    case kind, address, host, local
    case isNameShared = "shared_name"
  }
}
