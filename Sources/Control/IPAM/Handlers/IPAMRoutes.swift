// SPDX-License-Identifier: Apache-2.0

import HostAPI
import APICore
import IPAMAPI

extension RequestContext {
  static let ipamRoutes: [APIRoute<Self>] = [
    .on(API.listNetworks) { context, _ in await context.control.networkReports() },
    .on(API.claimNetwork) { try await $0.control.claimNetwork($1) },
    .on(API.divide) { context, _ in try await context.control.divideRange() },
    .on(API.announceStart) { await $0.control.expect($1) },
    .on(API.listAllAttachments) { context, _ in
      await context.attachments() + context.control.stoppedContainerReports()
    },
  ]
}
