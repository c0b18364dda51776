// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials
package import Reports

extension API {
  /// The output is a `ClusterAnswer` of the inner request's output.
  package static let query = APIRequest<ClusterQuery, Data>(
    .post, "/queries", input: .json(), output: .bytes("application/json"), traits: [.cancellable],
    summary: """
      [Sends a request to other hosts](../how-to/cluster.md#api). Returns `hosts`, each with a \
      `response` or a `failure`.
      """, bodyLengthMax: 256 << 10)

  package static let locate = APIRequest<String, [LocationReport]>(
    .get, "/locations/{name}", input: .path, output: .json,
    summary: "Lists the addresses of a container, a host or a service's replicas, with their hosts."
  )

  package static let checkHost = APIRequest<Void, [HostCheckResult]>(
    .get, "/doctor", input: .empty, output: .json,
    summary: "Checks the configuration and the host, as `weft doctor` does.")
}
