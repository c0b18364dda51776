// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials
import MeshAPI

extension RequestContext {
  static let meshRoutes: [APIRoute<Self>] = [
    .on(API.listHosts) { context, _ in try await context.control.hostReports() },
    .on(API.listInvitations) { context, _ in try await context.control.invitationReports() },
    .on(API.roster) { context, _ in try await context.control.rosterReport() },
    .on(API.limitHost) { try await $0.control.limit($1) },
    .on(API.publishRecords) { try await $0.control.publish(records: Array($1.records)) },
    .on(API.retire) { context, _ in try await context.control.depart() },
  ]
}
