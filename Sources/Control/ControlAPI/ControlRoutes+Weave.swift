// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import FoundationEssentials
import HTTPTypes
import HummingbirdCore
import Mesh
import NIOCore
import Reports

/// Paths that Weave has too: they answer with JSON to whoever asks for it, else with Weave's text.
extension ControlRoutes {
  var weaveRoutes: [Route] {
    [
      Route(.get, "/status") { request in try await status(for: request) },
      Route(.get, "/status/connections") { request in
        let mesh = try await mesh()
        if Self.wantsJSON(request) {
          return try Self.answer(
            ConnectionReport.all(in: mesh, security: await service.security()))
        }
        return Self.text(WeaveText.connections(await routerReport(mesh)))
      },
      Route(.get, "/status/peers") { request in
        let peers = MeshPeerReport.all(in: try await mesh())
        return Self.wantsJSON(request)
          ? try Self.answer(peers) : Self.text(WeaveText.peers(peers))
      },
      Route(.get, "/status/targets") { request in
        let targets = try await mesh().targets
        return Self.wantsJSON(request)
          ? try Self.answer(targets) : Self.text(WeaveText.targets(targets))
      },
      Route(.get, "/report") { request in try await report(for: request) },
      Route(.post, "/connect") { request in
        let form = try await Self.form(of: request, knowing: ["peer", "replace"])
        let order = ConnectRequest(
          targets: form.values(of: "peer"),
          isReplacing: form.values(of: "replace").last == "true")
        try Self.check(order.check)
        try await service.connect(order)
        return Response(status: .ok)
      },
      Route(.post, "/forget") { request in
        let form = try await Self.form(of: request, knowing: ["peer"])
        let order = ForgetRequest(targets: form.values(of: "peer"))
        try Self.check(order.check)
        try await service.forget(order)
        return Response(status: .ok)
      },
    ]
  }

  private func status(for request: Request) async throws -> Response {
    let status = await service.status()
    if Self.wantsJSON(request) { return try Self.answer(status) }
    guard let mesh = await service.meshReport() else { return Self.text(TextReport.text(status)) }
    let report = RouterReport(mesh, status: status, macs: [], now: now())
    return Self.text(WeaveText.status(report, version: status.version))
  }

  private func report(for request: Request) async throws -> Response {
    let formats = Self.parameters(of: request)?.values(of: "format") ?? []
    guard formats.count == 1 || Self.wantsJSON(request) else {
      throw ServiceError(.invalidRequest, "error: must supply one format parameter")
    }
    let mesh = try await mesh()
    let report = RouterReport(
      mesh, status: await service.status(), macs: await service.macs(),
      names: await service.names(withRemoved: true), now: now())
    if let format = formats.first {
      return Self.text(try ReportTemplate(format).text(of: report.weaveReport) + "\n")
    }
    return Response(
      status: .ok, headers: [.contentType: "application/json"],
      body: .init(byteBuffer: ByteBuffer(string: report.weaveReport.written + "\n")))
  }

  func metrics() async -> Response {
    let status = await service.status()
    let mesh = await service.meshReport()
    let connections =
      if let mesh {
        ConnectionReport.all(in: mesh, security: await service.security())
      } else {
        [] as [ConnectionReport]
      }
    let services = await (service as? any ClusterControl)?.kubernetesServices() ?? []
    let text = MetricsText.text(
      status, connections, gossip: mesh?.counts, services: services,
      flows: await (service as? any FlowControl)?.flowCounts())
    return Response(
      status: .ok, headers: [.contentType: PrometheusText.mediaType],
      body: .init(byteBuffer: ByteBuffer(string: text)))
  }

  private func mesh() async throws(ServiceError) -> MeshReport {
    guard let mesh = await service.meshReport() else {
      throw ServiceError(.notFound, ControlPlaneError.noMesh.description)
    }
    return mesh
  }

  private func routerReport(_ mesh: MeshReport) async -> RouterReport {
    RouterReport(mesh, status: await service.status(), macs: [], now: now())
  }
}

extension ControlRoutes {
  /// Whether the request says that it reads JSON; what reads anything gets Weave's text.
  static func wantsJSON(_ request: Request) -> Bool {
    request.headers[.accept]?.lowercased().contains("application/json") == true
  }

  static func text(_ text: String, _ status: HTTPResponse.Status = .ok) -> Response {
    Response(
      status: status, headers: [.contentType: "text/plain; charset=utf-8"],
      body: .init(byteBuffer: ByteBuffer(string: Terminal.lines(text))))
  }

  private static func parameters(of request: Request) -> FormParameters? {
    FormParameters(encoded: request.uri.query ?? "")
  }

  /// The parameters in the body and then in the query.
  static func form(
    of request: Request, knowing names: [String]
  ) async throws -> FormParameters {
    let buffer = try await request.body.collect(upTo: RequestDecoder.bodyLengthMax)
    let accepted = "\(names.joined(separator: " and ")), as the fields of a form"
    guard let text = String(validating: buffer.readableBytesView, as: UTF8.self),
      let body = FormParameters(encoded: text), let query = parameters(of: request)
    else {
      throw ServiceError(
        .invalidRequest, "the parameters cannot be read", accepted: accepted)
    }
    let form = FormParameters(body.pairs + query.pairs)
    for pair in form.pairs where !names.contains(pair.name) {
      let name = TextTable.printable(String(pair.name.prefix(64)))
      throw ServiceError(
        .invalidRequest, "there is no parameter '\(name)'", field: name, accepted: accepted)
    }
    return form
  }
}
