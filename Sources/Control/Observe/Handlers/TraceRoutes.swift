// SPDX-License-Identifier: Apache-2.0

import APICore
import StatusAPI

extension RequestContext {
  static let traceRoutes: [APIRoute<Self>] = [
    .on(API.trace) { try await $0.control.trace($0.resolvingDockerNames(in: $1)) }
  ]
}
