// SPDX-License-Identifier: Apache-2.0

/// The namespace of all `APIRequest` declarations. Each topic adds its own in an extension.
package enum API {}

/// The declaration of one request of weftd's HTTP API.
///
/// `APIClient.call` sends the request, an `APIRoute` serves it, and its row in
/// docs/reference/api.md is generated from `metadata`.
package struct APIRequest<Input, Output>: Sendable {
  package let metadata: RequestMetadata
  package let input: APIRequestCodec<Input>
  package let output: APIResponseCodec<Output>
  /// How long the daemon may deliberately wait. The client adds this time to its timeout.
  package let waitTime: @Sendable (Input) -> Duration

  package init(
    _ method: RequestMetadata.Method, _ path: String, input: APIRequestCodec<Input>,
    output: APIResponseCodec<Output>, traits: [RequestMetadata.Trait] = [], summary: String,
    bodyLengthMax: Int = 64 * 1024,
    waitTime: @escaping @Sendable (Input) -> Duration = { _ in .zero }
  ) {
    metadata = RequestMetadata(
      method: method, path: path, traits: traits, summary: summary, fields: input.fields,
      parameters: input.parameters, bodyLengthMax: bodyLengthMax)
    self.input = input
    self.output = output
    self.waitTime = waitTime
  }
}

/// The part of an `APIRequest` that does not depend on its input and output types.
package struct RequestMetadata: Sendable {
  package enum Method: String, Sendable {
    case get = "GET"
    case post = "POST"
    case put = "PUT"
    case patch = "PATCH"
    case delete = "DELETE"
  }

  package enum Trait: Sendable {
    /// Also served on the metrics port, which has no authentication.
    case readOnly
    /// The handler is cancelled when the client disconnects or the server stops.
    case cancellable
    /// Part of Weave Net's API: errors are plain text unless the client accepts JSON.
    case weave
  }

  package let method: Method
  /// A template with placeholders, like `/ip/{id}`.
  package let path: String
  package let traits: [Trait]
  /// Markdown for docs/reference/api.md.
  package let summary: String
  /// The keys of the JSON body.
  package let fields: [String]
  /// The names of the query or form parameters.
  package let parameters: [String]
  /// The maximum body size in bytes. A longer body is rejected with status 413.
  package let bodyLengthMax: Int

  /// Returns the percent-encoded path and query for the request line.
  package func target(for parts: RequestParts) -> String {
    var arguments: ArraySlice<String> = parts.path[...]
    let segments: [String] = path.split(separator: "/").map {
      $0.hasPrefix("{") ? FormParameters.encoded(arguments.popFirst() ?? "") : String($0)
    }
    return "/" + segments.joined(separator: "/") + (parts.query.isEmpty ? "" : "?\(parts.query)")
  }
}

/// Values for fields that a request omits.
package enum APIDefaults {
  /// The name of the interface inside a container.
  package static let interfaceName: String = "ethwe"
}
