// SPDX-License-Identifier: Apache-2.0

import APICore
import ServiceAPI

extension RequestContext {
  static let serviceRoutes: [APIRoute<Self>] = [
    .on(API.listServices) { context, _ in await context.control.serviceReports() },
    .on(API.addService) { try await $0.control.add($1) },
    .on(API.bindService) { try await $0.control.bind($1.name, to: $1.target) },
    .on(API.removeService) { try await $0.control.removeService($1) },
    .on(API.listImports) { context, _ in await context.control.importReports() },
    .on(API.setImport) { try await $0.control.set($1) },
    .on(API.removeImport) { try await $0.control.removeImport($1.name, on: $1.host) },
    .on(API.addBalancedService) { try await $0.control.set($1, isNew: true) },
    .on(API.replaceBalancedService) { try await $0.control.set($1, isNew: false) },
    .on(API.listBalancedServices) { context, _ in await context.control.balancedServices() },
    .on(API.balancedService) { try await $0.control.balancedService($1) },
    .on(API.removeBalancedService) { try await $0.control.removeBalanced($1) },
  ]
}
