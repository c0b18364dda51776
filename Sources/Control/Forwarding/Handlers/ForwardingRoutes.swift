// SPDX-License-Identifier: Apache-2.0

import APICore
import ForwardingAPI

extension RequestContext {
  static let forwardingRoutes: [APIRoute<Self>] = [
    .on(API.listMACs) { context, _ in await context.control.macReports() },
    .on(API.listGroups) { context, _ in await context.control.multicastReport() },
  ]
}
