// SPDX-License-Identifier: Apache-2.0

package import APICore
import ContainerRuntimeAPI
import ControlPlane

extension ContainerWatcher: ContainerRuntime {
  package static let routes: [APIRoute<ContainerWatcher>] = [
    .on(API.attachDocker) { try await $0.attach($1) },
    .on(API.detachDocker) { try await $0.detach($1) },
    .on(API.drainDocker) { try await $0.drain($1) },
    .on(API.reserveDockerAddress) { try await $0.reserve($1) },
  ]
}
