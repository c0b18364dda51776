// SPDX-License-Identifier: Apache-2.0

import APICore
package import FoundationEssentials
package import HTTPServer
package import NIOHTTP1

/// Matches HTTP requests to the API's routes, and turns errors into responses.
package struct APIRequestRouter: Sendable {
  /// An `APIRoute` bound to its service.
  private struct Route: Sendable {
    let metadata: RequestMetadata
    let path: PathPattern
    let respond: @Sendable (RequestParts, _ wantsJSON: Bool) async throws -> APIResponse

    init<Service>(_ route: APIRoute<Service>, _ service: Service) {
      metadata = route.metadata
      path = PathPattern(route.metadata.path)
      respond = { try await route.respond(service, $0, $1) }
    }
  }

  private let routes: [Route]
  /// No path begins with a placeholder.
  private let routesByFirstSegment: [Substring?: [Route]]
  private let counter: RefusalCounter

  /// Serves `service`; if `isReadOnly`, only the requests with the trait `readOnly`.
  package init<Service: ControlService>(
    _ service: Service, isReadOnly: Bool = false, now: @escaping @Sendable () -> Date = { Date() }
  ) {
    var all: [Route] = Service.routes.map { Route($0, service) }
    all += HealthProbes.routes.map { Route($0, HealthProbes(service: service)) }
    all += WeaveAPI.routes.map { Route($0, WeaveAPI(service: service, now: now)) }
    routes = all.filter { !isReadOnly || $0.metadata.traits.contains(.readOnly) }
    routesByFirstSegment = Dictionary(grouping: routes) { PathPattern.Path($0.metadata.path).first }
    counter = service.refusalCounter
  }

  /// Returns the declaration of the route that `handler(for:)` selects.
  func metadata(for request: HTTPRequestHead) -> RequestMetadata? {
    let path = PathPattern.Path(request.path)
    return routes.first {
      $0.metadata.method.rawValue == request.method.rawValue && $0.path.parts(of: path) != nil
    }?.metadata
  }

  /// Selects the handler for a request. Unknown paths and methods get a handler that returns an
  /// error.
  package func handler(for request: HTTPRequestHead) -> RequestHandler {
    let path = PathPattern.Path(request.path)
    let here = routesByFirstSegment[path.first, default: []].compactMap { route in
      route.path.parts(of: path).map { (route: route, parts: $0) }
    }
    // A client that accepts anything gets Weave's text.
    let wantsJSON: Bool =
      request.header("Accept")?.lowercased().contains("application/json") == true
    let isText: Bool = here.first?.route.metadata.traits.contains(.weave) == true && !wantsJSON
    let method: String = request.method.rawValue
    guard let (route, segments) = here.first(where: { $0.route.metadata.method.rawValue == method })
    else { return lost(here.map(\.route), isText: isText) }
    let limit: Int = route.metadata.bodyLengthMax
    let isCancellable: Bool = route.metadata.traits.contains(.cancellable)
    return RequestHandler(bodyLengthMax: limit, isCancellable: isCancellable) { body in
      guard let body else {
        let report = ErrorReport(
          error: "the body is too long", code: .bodyTooLong, accepted: "at most \(limit) bytes")
        return try refusal(413, report, isText: isText)
      }
      do {
        let parts = RequestParts(
          path: try segments.map(Self.decoded), query: request.query, body: body)
        return try await route.respond(parts, wantsJSON)
      } catch let failure as any ServiceErrorConvertible {
        let error: ServiceError = failure.serviceError
        return try refusal(error.kind.rawValue, error.report, isText: isText)
      } catch is EncodingError {
        let report = ErrorReport(error: "the report cannot be written as JSON", code: .failed)
        return try refusal(500, report, isText: false)
      }
    }
  }

  /// Responds with 405 and the allowed methods if the path exists, otherwise with 404 and the known
  /// paths.
  private func lost(_ here: [Route], isText: Bool) -> RequestHandler {
    guard let path = here.first?.path else {
      return RequestHandler { _ in
        let paths = routes.map(\.path.description).reduce(into: [String]()) { paths, path in
          if !paths.contains(path) { paths.append(path) }
        }
        let report = ErrorReport(
          error: "there is no such path", code: .unsupported,
          accepted: paths.joined(separator: ", "))
        return try refusal(404, report, isText: false)
      }
    }
    let names = here.map(\.metadata.method.rawValue).joined(separator: ", ")
    let report = ErrorReport(
      error: "\(path) does not support this method", code: .unsupported, accepted: names)
    return RequestHandler(headers: ["Allow": names]) { _ in
      try refusal(405, report, isText: isText)
    }
  }

  private static func decoded(_ part: Substring) throws(ServiceError) -> String {
    guard let text = FormParameters.decoded(pathPart: part), text == TextTable.printable(text),
      text.utf8.count <= ContainerNamespace.pathLengthMax
    else {
      throw ServiceError(
        .invalidRequest, "a part of the path cannot be read",
        accepted: "printable text, with reserved bytes percent-encoded")
    }
    return text
  }

  /// Counts a refusal and builds its plain-text or JSON error response.
  func refusal(_ status: Int, _ report: ErrorReport, isText: Bool) throws -> APIResponse {
    counter.record(report.code ?? .failed)
    return isText ? .text(report.error + "\n", status: status) : try .json(report, status: status)
  }
}
