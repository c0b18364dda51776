// SPDX-License-Identifier: Apache-2.0

import HostAPI
import IPAMAPI

extension RequestContext {
  static let hostRoutes: [APIRoute<Self>] = [
    .on(API.listAttachments) { context, _ in await context.attachments() },
    .on(API.listHostAttachments) { context, _ in
      await context.control.hostAttachment().map { [$0] } ?? []
    },
    .on(API.attach) { try await $0.control.attach($1) },
    .on(API.detach) { try await $0.control.detach($1) },
    .on(API.expose) {
      AddressOwnerReport(
        holder: AddressOwnerReport.host, addresses: try await $0.control.expose($1))
    },
    .on(API.hide) {
      AddressOwnerReport(
        holder: AddressOwnerReport.host, addresses: try await $0.control.hide($1.addresses))
    },
  ]
}
