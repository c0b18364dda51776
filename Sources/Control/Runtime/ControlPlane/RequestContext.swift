// SPDX-License-Identifier: Apache-2.0

package import DNSAPI
package import HostAPI

/// Knows containers by the names and IDs that their runtime gives them.
package protocol ContainerRuntime: Sendable {
  /// Adds the names and IDs of the containers.
  func identified(_ attachments: [AttachmentReport]) async -> [AttachmentReport]
  /// Replaces a container's name by the ID and addresses under which its records are kept.
  func resolved(_ request: DNSRecordRequest) async -> DNSRecordRequest
}

/// What the handler of a request works with. In a route, `$0` is the context and `$1` the validated
/// input.
package struct RequestContext: Sendable {
  package static let routes: [APIRoute<Self>] = [
    hostRoutes, forwardingRoutes, traceRoutes, ipamRoutes, dnsRoutes, meshRoutes, policyRoutes,
    serviceRoutes, replicationRoutes,
  ].flatMap(\.self)

  package let control: ControlPlane
  let runtime: (any ContainerRuntime)?

  package init(_ control: ControlPlane, runtime: (any ContainerRuntime)?) {
    (self.control, self.runtime) = (control, runtime)
  }

  package func attachments() async -> [AttachmentReport] {
    let reports: [AttachmentReport] = await control.attachmentReports()
    return await runtime?.identified(reports) ?? reports
  }
}
