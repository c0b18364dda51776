// SPDX-License-Identifier: Apache-2.0

import APICore
import KubernetesAPI

extension RequestContext {
  static let replicationRoutes: [APIRoute<Self>] = [
    .on(API.setClusterState) { try await $0.control.set($1) },
    .on(API.changeClusterState) { context, input in
      guard try await context.control.apply(input.change, length: input.length) else {
        throw ServiceError(
          .conflict, "weftd does not have that revision", accepted: "the whole state, by PUT")
      }
    },
    .on(API.listKubernetesServices) { context, _ in await context.control.kubernetesServices() },
  ]
}
