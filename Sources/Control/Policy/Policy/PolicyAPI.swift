// SPDX-License-Identifier: Apache-2.0

package import APICore
import FoundationEssentials

extension API {
  package static let listPolicies = APIRequest<Void, [PolicyReport]>(
    .get, "/policies", input: .empty, output: .json,
    summary: "Lists the network policies, as `weft policy ls --json` does.")

  package static let testPolicies = APIRequest<PolicyTestRequest, [PolicyTestResult]>(
    .post, "/policies/test", input: .json(), output: .json,
    summary: "Returns the verdict for each matching connection. All fields are strings.")

  package static let applyPolicies = APIRequest<[NetworkPolicy], [PolicyReport]>(
    .post, "/policies", input: .policyFile, output: .json,
    summary: "Applies all policies of the YAML or JSON file in the body, or none. Returns them.",
    bodyLengthMax: PolicyFileParser.lengthMax)

  package static let removePolicy = APIRequest<String, PolicyReport>(
    .delete, "/policies/{namespace}/{name}", input: .policyName, output: .json,
    summary: "Removes a policy, and returns it.")

  /// Has its own path, because an older daemon would ignore a parameter and enforce the policies.
  package static let applyReportOnlyPolicies = APIRequest<[NetworkPolicy], [PolicyReport]>(
    .post, "/policies/report-only", input: .policyFile, output: .json,
    summary: "Applies policies that only report the connections they would refuse.",
    bodyLengthMax: PolicyFileParser.lengthMax)

  package static let removeReportOnlyPolicy = APIRequest<String, PolicyReport>(
    .delete, "/policies/report-only/{namespace}/{name}", input: .policyName, output: .json,
    summary: "Removes a report-only policy, and returns it.")

  package static let setClusterState = APIRequest<KubernetesState, Void>(
    .put, "/kubernetes",
    input: APIRequestCodec(
      encode: { try RequestParts(json: $0) },
      decode: { parts in
        let state: KubernetesState = try parts.clusterBody(
          or: "the body is not a valid cluster state")
        try state.check()
        return state
      }),
    output: .status(204),
    summary: "Replaces the Kubernetes state and its `revision`. Sent by `weft-kube`.",
    bodyLengthMax: KubernetesState.lengthMax)

  /// `length` is not sent: the server sets it to the body's size in bytes.
  package static let changeClusterState = APIRequest<(change: KubernetesDelta, length: Int), Void>(
    .patch, "/kubernetes",
    input: APIRequestCodec(
      encode: { try RequestParts(json: $0.change) },
      decode: { parts in
        let change: KubernetesDelta = try parts.clusterBody(
          or: "the body is not a valid cluster update")
        try change.check()
        return (change, parts.body.count)
      }),
    output: .status(204),
    summary: """
      Updates objects by name (`null` removes one) and increments `revision`. Status 409 asks for \
      the whole state: the revision differs, or the changes exceed 64 MiB in total.
      """,
    bodyLengthMax: KubernetesState.lengthMax)

  package static let listKubernetesServices = APIRequest<Void, [KubernetesServiceReport]>(
    .get, "/kubernetes/services", input: .empty, output: .json,
    summary: "Lists the Kubernetes Services, with the pods among their endpoints.")
}

extension APIRequestCodec<[NetworkPolicy]> {
  fileprivate static var policyFile: Self {
    Self(
      encode: { try RequestParts(json: $0) },
      decode: { try PolicyFileParser.read($0.body, name: "the body") })
  }
}

extension APIRequestCodec<String> {
  /// `namespace/name`. The client adds the default namespace to a bare name.
  fileprivate static var policyName: Self {
    Self(
      encode: { name in
        let parts: [String] = name.split(separator: "/", maxSplits: 1).map { String($0) }
        return RequestParts(
          path: parts.count == 2 ? parts : [NetworkPolicy.defaultNamespace, parts.last ?? ""])
      }, decode: { $0.path.joined(separator: "/") })
  }
}

extension RequestParts {
  fileprivate func clusterBody<Body: Decodable>(
    or message: String
  ) throws(RequestValidationError) -> Body {
    guard let value = try? JSONCoding.decode(Body.self, from: body) else {
      throw RequestValidationError(message, accepted: "what weft-kube \(Version.text) sends")
    }
    return value
  }
}
