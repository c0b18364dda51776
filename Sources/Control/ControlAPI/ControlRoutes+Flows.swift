// SPDX-License-Identifier: Apache-2.0

package import Flows
import HTTPTypes
import HummingbirdCore
import NIOCore
package import Policy
import Reports

/// What a daemon tells of connections and frames.
package protocol FlowControl: Sendable {
  /// Nil if no live page is served.
  var pageAccess: PageAccess? { get }

  /// The last connections, or the records that follow earlier ones.
  func flows(_ query: FlowQuery) async -> FlowPage
  /// Who has talked to whom.
  func flowSummary(_ query: FlowQuery) async -> FlowPage
  /// Has flows recorded for some seconds from now on; nil: for as long as a command has them.
  func recordFlows(forSeconds seconds: UInt64?) async throws(ServiceError) -> FlowPage
  /// Takes that back.
  func stopRecordingFlows() async -> FlowPage
  /// What all recordings have had.
  func flowCounts() async -> FlowCounts
  /// Has the next reports of the mesh say which links of neighbours are silent.
  func askForSilentLinks() async
  /// What is in the way of a connection.
  func diagnose(_ question: PolicyQuestion) async throws(ServiceError) -> Diagnosis

  /// Begins a capture by a checked request; there is one at a time.
  func beginCapture(_ request: CaptureRequest) async throws(ServiceError) -> CaptureReport
  /// How far it is.
  func capture(_ id: String) async throws(ServiceError) -> CaptureReport
  /// Its next bytes; perhaps none.
  func capturedBytes(_ id: String) async throws(ServiceError) -> [UInt8]
  /// Has it take no more frames.
  func stopCapture(_ id: String) async throws(ServiceError) -> CaptureReport
}

extension ControlRoutes {
  /// None for a service that is no `FlowControl`.
  var flowRoutes: [Route] {
    guard let control = service as? any FlowControl else { return [] }
    return [
      Route(.get, "/flows") { request in
        let query: FlowQuery = try Self.flowQuery(of: request)
        return try await Self.waiting { try await Self.answer(control.flows(query)) }
      },
      Route(.get, "/flows/summary") { request in
        try await Self.answer(control.flowSummary(Self.flowQuery(of: request)))
      },
      Route(.put, "/flows/recording") { _ in
        try await Self.answer(control.recordFlows(forSeconds: nil))
      },
      Route(.delete, "/flows/recording") { _ in try await Self.answer(control.stopRecordingFlows())
      },
      Route(.post, "/diagnosis") { request in
        try await Self.answer(control.diagnose(Self.body(of: request, as: PolicyQuestion.self)))
      },
      Route(.get, "/ui") { _ in
        guard let access = control.pageAccess else {
          throw ServiceError(
            .notFound,
            "no page is served; add the line [ui] to weftd's file, usually /etc/weft/weft.toml, and"
              + " run `weft stop` and `weft launch`")
        }
        return try Self.answer(["url": access.url])
      },
    ] + Self.captureRoutes(control)
  }

  private static func captureRoutes(_ control: any FlowControl) -> [Route] {
    [
      Route(.post, "/captures") { request in
        let order: CaptureRequest = try await body(of: request, as: CaptureRequest.self)
        try check(order.check)
        return try await answer(control.beginCapture(order))
      },
      Route(.get, "/captures/{id}") { _, parts in try await answer(control.capture(parts[0])) },
      Route(.delete, "/captures/{id}") { _, parts in
        try await answer(control.stopCapture(parts[0]))
      },
      Route(.get, "/captures/{id}/frames") { _, parts in
        let bytes: [UInt8] = try await control.capturedBytes(parts[0])
        return Response(
          status: .ok, headers: [.contentType: "application/x-pcapng"],
          body: .init(byteBuffer: ByteBuffer(bytes: bytes)))
      },
    ]
  }

  private static func flowQuery(of request: Request) throws(ServiceError) -> FlowQuery {
    guard let parameters = FormParameters(encoded: request.uri.query ?? "") else {
      throw ServiceError(
        .invalidRequest, "the parameters cannot be read", accepted: "the fields of a form")
    }
    do { return try FlowQuery(parameters) } catch { throw ServiceError(error) }
  }
}
