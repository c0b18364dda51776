// SPDX-License-Identifier: Apache-2.0

package import APICore
package import FoundationEssentials
package import Policy

extension API {
  package static let listFlows = APIRequest<FormParameters, FlowQueryResponse>(
    .get, "/flows", input: .flowQuery, output: .json, traits: [.cancellable],
    summary: """
      Returns `flows`, `next`, `lost`, `missed` and, while recording, `recording_seconds`. With \
      `after` set to an earlier `next`, waits up to 1 s for the following records. A `warning` \
      says that refusals may be missing.
      """)

  package static let summarizeFlows = APIRequest<FormParameters, FlowQueryResponse>(
    .get, "/flows/summary", input: .flowQuery, output: .json,
    summary: "Returns the flows in groups, as `weft flows --summary` does.")

  package static let startRecording = APIRequest<Void, FlowQueryResponse>(
    .put, "/flows/recording", input: .empty, output: .json,
    summary: "Records flows for an hour. Responds like `/flows`, without flows.")

  package static let stopRecording = APIRequest<Void, FlowQueryResponse>(
    .delete, "/flows/recording", input: .empty, output: .json,
    summary: "Ends that recording early.")

  package static let diagnose = APIRequest<PolicyTestRequest, ConnectivityDiagnosis>(
    .post, "/diagnosis", input: .json(), output: .json,
    summary: "Explains what blocks a connection, as `weft why --json` does.")

  package static let livePage = APIRequest<Void, [String: String]>(
    .get, "/ui", input: .empty, output: .json,
    summary: "Returns the `url` of the live page, including its token.")

  package static let startCapture = APIRequest<CaptureRequest, CaptureReport>(
    .post, "/captures", input: .json { try $0.check() }, output: .json,
    summary: """
      Starts a packet capture. `filter` has the lines of `tcpdump -ddd` as lists of four numbers. \
      Returns `id`, `frames`, `lost` and `ended`.
      """)

  package static let capture = APIRequest<String, CaptureReport>(
    .get, "/captures/{id}", input: .path, output: .json,
    summary: "Returns a capture's progress.")

  package static let stopCapture = APIRequest<String, CaptureReport>(
    .delete, "/captures/{id}", input: .path, output: .json,
    summary: "Stops a capture. Keep fetching its frames until it has `ended`.")

  package static let capturedFrames = APIRequest<(id: String, offset: UInt64?), Data>(
    .get, "/captures/{id}/frames",
    input: APIRequestCodec<String>.path.form(
      ["offset"],
      encode: { RequestParts(path: [$0.id], query: $0.offset.map { "offset=\($0)" } ?? "") },
      decode: { id, parameters in
        guard let text: String = parameters.values(of: "offset").first else { return (id, nil) }
        guard let offset = UInt64(text) else {
          throw RequestValidationError(
            "invalid value for 'offset'", field: "offset", accepted: "a number of bytes")
        }
        return (id, offset)
      }), output: .bytes("application/x-pcapng"),
    summary: """
      Returns the next pcapng blocks, possibly none. With `offset`, the number of bytes received \
      so far, a request whose response was lost can be repeated.
      """)
}

extension APIRequestCodec<FormParameters> {
  /// The parameters that `FlowQuery` parses.
  fileprivate static var flowQuery: Self {
    Self(
      parameters: FlowQuery.fields.map(\.name), encode: { RequestParts(query: $0.encoded) },
      decode: { parts in
        guard let parameters = FormParameters(encoded: parts.query) else {
          throw RequestValidationError(
            "the parameters cannot be read", accepted: "URL-encoded form fields")
        }
        return parameters
      })
  }
}
