// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import HTTPTypes
import HummingbirdCore
import NIOCore
import Reports

/// Matches HTTP requests to the API's routes, and turns errors into responses.
struct ControlRoutes: Sendable {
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

  /// The time of day.
  let now: @Sendable () -> Date
  private let routes: [Route]

  /// Serves `service`; if `isReadOnly`, only the requests with the trait `readOnly`.
  init<Service: ControlService>(
    _ service: Service, isReadOnly: Bool = false, now: @escaping @Sendable () -> Date = { Date() }
  ) {
    self.now = now
    var all: [Route] = Service.routes.map { Route($0, service) }
    all += HealthProbes.routes.map { Route($0, HealthProbes(service: service)) }
    all += WeaveAPI.routes.map { Route($0, WeaveAPI(service: service, now: now)) }
    routes = all.filter { !isReadOnly || $0.metadata.traits.contains(.readOnly) }
  }

  /// Answers a request; whatever is refused has an `ErrorReport`.
  ///
  /// Throws what is an error of the connection itself, for which there is no one left to answer.
  func respond(to request: Request) async throws -> Response {
    let path = PathPattern.Path(request.uri.path)
    let here = routes.compactMap { route in
      route.path.parts(of: path).map { (route: route, parts: $0) }
    }
    // A client that accepts anything gets Weave's text.
    let wantsJSON: Bool =
      request.headers[.accept]?.lowercased().contains("application/json") == true
    let isText: Bool = here.first?.route.metadata.traits.contains(.weave) == true && !wantsJSON
    let method: String = request.method.rawValue
    guard let (route, segments) = here.first(where: { $0.route.metadata.method.rawValue == method })
    else { return try lost(here.map(\.route), isText: isText) }
    let limit: Int = route.metadata.bodyLengthMax
    do {
      // Nothing is done for a request that is too long, or never ends.
      let body = Data(try await request.body.collect(upTo: limit).readableBytesView)
      let parts = RequestParts(
        path: try segments.map(Self.decoded), query: request.uri.query ?? "", body: body)
      let respond: @Sendable () async throws -> Response = {
        Response(try await route.respond(parts, wantsJSON))
      }
      guard route.metadata.traits.contains(.cancellable) else { return try await respond() }
      return try await (Caller.current.get() ?? Caller()).wait(for: respond)
    } catch let failure as any ServiceErrorConvertible {
      let error: ServiceError = failure.serviceError
      return try Self.refusal(.init(code: error.kind.rawValue), error.report, isText: isText)
    } catch is NIOTooManyBytesError {
      let report = ErrorReport(error: "the body is too long", accepted: "at most \(limit) bytes")
      return try Self.refusal(.contentTooLarge, report, isText: isText)
    } catch is EncodingError {
      return try Self.response(
        .internalServerError, ErrorReport(error: "the report cannot be written as JSON"))
    }
  }

  /// 405 if the path exists, with the routes that it has, else 404; both say what there is.
  private func lost(_ here: [Route], isText: Bool) throws -> Response {
    guard let path = here.first?.path else {
      let paths = routes.map(\.path.description).reduce(into: [String]()) { paths, path in
        if !paths.contains(path) { paths.append(path) }
      }
      return try Self.response(
        .notFound,
        ErrorReport(error: "there is no such path", accepted: paths.joined(separator: ", ")))
    }
    let names = here.map(\.metadata.method.rawValue).joined(separator: ", ")
    var response = try Self.refusal(
      .methodNotAllowed, ErrorReport(error: "\(path) does not know the method", accepted: names),
      isText: isText)
    response.headers[.allow] = names
    return response
  }

  private static func decoded(_ part: Substring) throws(ServiceError) -> String {
    guard let text = FormParameters.decoded(pathPart: part), text == TextTable.printable(text),
      text.utf8.count <= ContainerNamespace.pathLengthMax
    else {
      throw ServiceError(
        .invalidRequest, "a part of the path cannot be read",
        accepted: "printable text, with %XX for each byte that cannot stand in a path")
    }
    return text
  }

  static func text(_ text: String, _ status: HTTPResponse.Status = .ok) -> Response {
    Response(.text(text, status: status.code))
  }

  static func answer(_ value: some Encodable) throws -> Response {
    try response(.ok, value)
  }

  private static func response(
    _ status: HTTPResponse.Status, _ value: some Encodable
  ) throws -> Response {
    Response(try .json(value, status: status.code))
  }

  /// A refusal, as its sentence or as JSON.
  private static func refusal(
    _ status: HTTPResponse.Status, _ report: ErrorReport, isText: Bool
  ) throws -> Response {
    isText ? text(report.error + "\n", status) : try response(status, report)
  }
}

extension Response {
  fileprivate init(_ response: APIResponse) {
    guard let type = response.contentType else {
      self.init(status: .init(code: response.status))
      return
    }
    self.init(
      status: .init(code: response.status), headers: [.contentType: type],
      body: .init(byteBuffer: ByteBuffer(bytes: response.body)))
  }
}
