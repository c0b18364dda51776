// SPDX-License-Identifier: Apache-2.0

/// An `APIRequest` with the handler that serves it on a `Service`.
///
/// The handler receives validated input. A `ServiceErrorConvertible` that it throws selects the
/// response's status; any other error results in status 500.
package struct APIRoute<Service: Sendable>: Sendable {
  package let metadata: RequestMetadata
  package let respond:
    @Sendable (Service, RequestParts, _ wantsJSON: Bool) async throws -> APIResponse

  package static func on<Input, Output>(
    _ request: APIRequest<Input, Output>,
    _ handler: @escaping @Sendable (Service, Input) async throws -> Output
  ) -> Self {
    custom(request) { service, input, _ in try request.output.encode(await handler(service, input))
    }
  }

  /// A route whose output is rendered by `text` unless the client accepts JSON.
  package static func negotiated<Input, Output>(
    _ request: APIRequest<Input, Output>, text: @escaping @Sendable (Output) -> String,
    _ handler: @escaping @Sendable (Service, Input) async throws -> Output
  ) -> Self {
    custom(request) { service, input, wantsJSON in
      let output: Output = try await handler(service, input)
      return wantsJSON ? try request.output.encode(output) : .text(text(output))
    }
  }

  /// A route whose handler builds the response itself.
  package static func custom<Input, Output>(
    _ request: APIRequest<Input, Output>,
    _ handler: @escaping @Sendable (Service, Input, _ wantsJSON: Bool) async throws -> APIResponse
  ) -> Self {
    Self(metadata: request.metadata) { try await handler($0, request.input.decode($1), $2) }
  }
}

extension Array {
  /// Serves these routes on the part of a larger service that `part` selects.
  package func served<Part, Whole>(
    by part: @escaping @Sendable (Whole) throws -> Part
  ) -> [APIRoute<Whole>] where Element == APIRoute<Part> {
    map { route in APIRoute(metadata: route.metadata) { try await route.respond(part($0), $1, $2) }
    }
  }
}
