// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import HTTPTypes
import HummingbirdCore
import NIOCore
import Reports

/// The paths of the API and what each does with a `ControlService`.
struct ControlRoutes: Sendable {
  /// What one method of a path does.
  struct Route: Sendable {
    let method: HTTPRequest.Method
    let path: PathPattern
    /// Gets the request and what stands in the places of the path.
    let answer: @Sendable (Request, [String]) async throws -> Response
    /// Whether its refusals are text, unless JSON is asked for.
    var isWeaves = false
    /// Bytes that its body may have.
    var bodyLengthMax: Int = RequestDecoder.bodyLengthMax

    init(
      _ method: HTTPRequest.Method, _ path: String,
      answer: @escaping @Sendable (Request, [String]) async throws -> Response
    ) {
      self.method = method
      self.path = PathPattern(path)
      self.answer = answer
    }

    init(
      _ method: HTTPRequest.Method, _ path: String,
      answer: @escaping @Sendable (Request) async throws -> Response
    ) {
      self.init(method, path) { request, _ in try await answer(request) }
    }
  }

  let service: any ControlService
  /// The time of day.
  let now: @Sendable () -> Date

  /// Every method of every path, in the order in which they are listed to somebody who got lost.
  private var routes: [Route] = []

  /// Serves `service`; if it `isReadOnly`, only with its status, report, metrics and probes.
  init(
    _ service: any ControlService, isReadOnly: Bool = false,
    now: @escaping @Sendable () -> Date = { Date() }
  ) {
    self.service = service
    self.now = now
    var weaves = weaveRoutes + addressRoutes + nameRoutes
    for index in weaves.indices { weaves[index].isWeaves = true }
    var own = ownRoutes + ownNameRoutes + dockerRoutes + serviceRoutes + clusterRoutes
    own += flowRoutes + probeRoutes
    routes = (own + weaves).filter { route in
      !isReadOnly
        || route.method == .get
          && ["/status", "/report", "/metrics", "/livez", "/readyz"].contains(
            where: route.path.description.hasPrefix)
    }
  }

  private var dockerRoutes: [Route] {
    [
      Route(.post, "/docker/attachments") { request in
        let order = try await Self.body(of: request, as: DockerAttachRequest.self)
        try Self.check(order.check)
        return try await Self.answer(service.attach(docker: order))
      },
      Route(.delete, "/docker/attachments") { request in
        let order = try await Self.body(of: request, as: DockerAttachRequest.self)
        try Self.check(order.check)
        return try await Self.answer(service.detach(docker: order))
      },
    ]
  }

  private var serviceRoutes: [Route] {
    [
      Route(.get, "/services") { _ in try await Self.answer(service.services()) },
      Route(.post, "/services") { request in
        let order = try await Self.body(of: request, as: ServiceRequest.self)
        try Self.check(order.check)
        return try await Self.waiting { try await Self.answer(service.add(order)) }
      },
      Route(.put, "/services/{name}") { request, parts in
        let order = try await Self.body(of: request, as: BindRequest.self)
        return try await Self.answer(service.bind(parts[0], to: order.target))
      },
      Route(.delete, "/services/{name}") { _, parts in
        try await Self.answer(service.removeService(parts[0]))
      },
    ]
  }

  private var ownRoutes: [Route] {
    [
      Route(.get, "/attachments") { _ in try await Self.answer(service.attachments()) },
      Route(.get, "/attachments/host") { _ in
        let host = await service.hostAttachment()
        return try Self.answer(host.map { [$0] } ?? [])
      },
      Route(.post, "/attachments") { request in
        let order = try await Self.body(of: request, as: AttachRequest.self)
        try Self.check(order.validated)
        return try await Self.waiting { try await Self.answer(service.attach(order)) }
      },
      Route(.delete, "/attachments") { request in
        let order = try await Self.body(of: request, as: DetachRequest.self)
        try Self.check(order.validated)
        return try await Self.answer(service.detach(order))
      },
      Route(.get, "/status/macs") { _ in try await Self.answer(service.macs()) },
      Route(.post, "/trace") { request in
        let order = try await Self.body(of: request, as: TraceRequest.self)
        try Self.check(order.validated)
        return try await Self.waiting { try await Self.answer(service.trace(order)) }
      },
      Route(.post, "/expose") { request in
        let order = try await Self.body(of: request, as: ExposeRequest.self)
        try Self.check(order.check)
        return try await Self.waiting {
          let addresses = try await service.expose(order)
          return try Self.answer(HolderReport(holder: HolderReport.host, addresses: addresses))
        }
      },
      Route(.delete, "/expose") { request in
        let order = try await Self.body(of: request, as: HideRequest.self)
        try Self.check(order.check)
        let addresses = try await service.hide(order.addresses)
        return try Self.answer(HolderReport(holder: HolderReport.host, addresses: addresses))
      },
      Route(.get, "/metrics") { _ in await metrics() },
    ]
  }

  /// Answers a request; whatever is refused has an `ErrorReport`.
  ///
  /// Throws what is an error of the connection itself, for which there is no one left to answer.
  func respond(to request: Request) async throws -> Response {
    let path = PathPattern.Path(request.uri.path)
    let here = routes.compactMap { route in
      route.path.parts(of: path).map { (route: route, parts: $0) }
    }
    let isText = here.first?.route.isWeaves == true && !Self.wantsJSON(request)
    do {
      guard let (route, parts) = here.first(where: { $0.route.method == request.method }) else {
        return try lost(here.map(\.route), isText: isText)
      }
      // Nothing is done for a request that is too long, or never ends.
      var request = request
      _ = try await request.collectBody(upTo: route.bodyLengthMax)
      return try await route.answer(request, parts.map(Self.decoded))
    } catch let error as ServiceError {
      return try Self.refusal(.init(code: error.kind.rawValue), error.report, isText: isText)
    } catch is NIOTooManyBytesError {
      let limit = here.first { $0.route.method == request.method }?.route.bodyLengthMax ?? 0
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
    let names = here.map(\.method.rawValue).joined(separator: ", ")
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

  /// Answers a request that was read and may take long; a client that goes away or a stop of the
  /// server ends it early.
  static func waiting(
    _ answer: @escaping @Sendable () async throws -> Response
  ) async throws -> Response {
    try await (Caller.current.get() ?? Caller()).wait(for: answer)
  }

  static func body<Order: StrictRequest>(
    of request: Request, as type: Order.Type
  ) async throws -> Order {
    let buffer = try await request.body.collect(upTo: RequestDecoder.bodyLengthMax)
    return try RequestDecoder.decode(type, from: Data(buffer.readableBytesView))
  }

  static func check<Value>(
    _ validated: () throws(RequestError) -> Value
  ) throws(ServiceError) {
    do {
      _ = try validated()
    } catch {
      throw ServiceError(error)
    }
  }

  static func answer(_ value: some Encodable) throws -> Response {
    try response(.ok, value)
  }

  private static func response(
    _ status: HTTPResponse.Status, _ value: some Encodable
  ) throws -> Response {
    let body = ByteBuffer(bytes: try JSONForm.compact(value))
    return Response(
      status: status, headers: [.contentType: "application/json"], body: .init(byteBuffer: body))
  }

  /// A refusal, as its sentence or as JSON.
  private static func refusal(
    _ status: HTTPResponse.Status, _ report: ErrorReport, isText: Bool
  ) throws -> Response {
    isText ? text(report.error + "\n", status) : try response(status, report)
  }
}
