// SPDX-License-Identifier: Apache-2.0

import APICore
import Policy

extension RequestContext {
  static let policyRoutes: [APIRoute<Self>] = [
    .on(API.listPolicies) { context, _ in await context.control.policyReports() },
    .on(API.label) { try await $0.control.label($0.resolvingDockerNames(in: $1)) },
    .on(API.applyPolicies) { try await $0.control.apply($1, reportOnly: false) },
    .on(API.removePolicy) { try await $0.control.removePolicy($1, reportOnly: false) },
    .on(API.applyReportOnlyPolicies) { try await $0.control.apply($1, reportOnly: true) },
    .on(API.removeReportOnlyPolicy) { try await $0.control.removePolicy($1, reportOnly: true) },
  ]
}
