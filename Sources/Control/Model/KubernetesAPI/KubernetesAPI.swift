// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
@_exported public import APICore

// What weft-kube sends to the daemon: the pods, policies and Services of a Kubernetes cluster, as a
// whole `KubernetesState` or as a `KubernetesDelta`, and the report of the Services.

extension API {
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
