// SPDX-License-Identifier: Apache-2.0

package import APICore
import FoundationEssentials
import HTTPServer
import NIOHTTP1
package import Queries

/// Serves the requests of cluster queries with the API's routes.
package struct RemoteRequestHandler: Sendable {
  private let router: APIRequestRouter

  package init(_ service: some ControlService) { router = APIRequestRouter(service) }

  /// Returns the declaration of the route that `respond` would run, for access control.
  package func route(of request: RemoteRequest) -> RequestMetadata? {
    router.metadata(for: head(of: request))
  }

  package func respond(to request: RemoteRequest) async -> RemoteResponse {
    let handler: RequestHandler = router.handler(for: head(of: request))
    guard let response: APIResponse = try? await handler.respond(Data(request.body)) else {
      return RemoteResponse(status: 500)
    }
    return RemoteResponse(
      status: UInt16(clamping: response.status),
      isJSON: response.contentType == "application/json", body: Array(response.body))
  }

  private func head(of request: RemoteRequest) -> HTTPRequestHead {
    HTTPRequestHead(
      version: .http1_1, method: HTTPMethod(rawValue: request.method), uri: request.target,
      headers: ["Accept": "application/json"])
  }
}
