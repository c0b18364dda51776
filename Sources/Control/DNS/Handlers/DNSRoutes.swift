// SPDX-License-Identifier: Apache-2.0

package import DNSAPI

extension RequestContext {
  static let dnsRoutes: [APIRoute<Self>] = [
    .on(API.addNames) { try await $0.addNames($1) },
    .on(API.removeNames) { NameRemovalReport(removed: try await $0.removeNames($1)) },
    .on(API.lookUp) { try await $0.control.lookUp($1) },
    .on(API.balance) { context, request in
      try await context.control.balance(request)
      return request
    },
  ]

  package func addNames(_ request: DNSRecordRequest) async throws -> [DNSEntryReport] {
    var resolved: DNSRecordRequest = await runtime?.resolved(request) ?? request
    if resolved != request { resolved.hostname = request.hostname ?? request.container }
    return try await control.addNames(resolved)
  }

  package func removeNames(_ request: DNSRecordRequest) async throws -> Int {
    try await control.removeNames(runtime?.resolved(request) ?? request)
  }
}
