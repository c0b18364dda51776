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

  package static let label = APIRequest<LabelRequest, [String: String]>(
    .post, "/labels", input: .json(), output: .json,
    summary: "Sets a container's `labels` and deletes the keys in `remove`. Returns all labels.")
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
