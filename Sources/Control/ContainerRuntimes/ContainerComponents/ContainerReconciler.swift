// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Components
package import Mesh

/// Decides about the containers of Docker and podman.
///
/// Its decisions are requests to other components, so it acts only between the dispatcher's rounds:
/// an event or a grant makes work ready, and `advance` does that work.
package final class ContainerReconciler: Component {
  private let host: any ContainerHost
  private let agenda: Agenda
  private let replicas: ReplicaTracker
  private let podmanContainers: PodmanContainers
  private var dockerContainers: DockerContainers?
  private var saved: SavedContainers?
  private var hasLostInterface: Bool = false

  package init(_ host: any ContainerHost, saved: SavedContainers) {
    (self.host, self.saved) = (host, saved)
    agenda = Agenda(host)
    replicas = ReplicaTracker(host, agenda)
    podmanContainers = PodmanContainers(host, replicas, saved: saved)
  }

  package var podman: PodmanContainers { podmanContainers }

  /// Begins to follow Docker at the first call. `driver` is the name of Weft's drivers there.
  package func docker(driver: String, links: any NamespaceLinks) -> DockerContainers {
    if let dockerContainers { return dockerContainers }
    let new = DockerContainers(
      host, agenda, replicas, saved: saved.take() ?? SavedContainers(), driver: driver, links: links
    )
    dockerContainers = new
    return new
  }

  package var deadline: MeshInstant? { agenda.deadline }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .due: agenda.expire(at: now)
    // An interface on a VLAN leaves without `detached`.
    case .portClosing, .detached: hasLostInterface = !podmanContainers.isEmpty
    default: break
    }
  }

  package var hasWork: Bool { agenda.hasWork || hasLostInterface }

  package func advance() {
    if exchange(&hasLostInterface, with: false) { podmanContainers.forgetDetached() }
    agenda.advance()
  }

  package var hasEffects: Bool { !agenda.effects.isEmpty }

  package func takeEffects() -> [RuntimeEffect] { exchange(&agenda.effects, with: []) }

  package var problems: [Problem] { podmanContainers.problems + (dockerContainers?.problems ?? []) }
}
