// SPDX-License-Identifier: Apache-2.0

internal import APICore
package import Components
internal import Forwarding
package import HostAPI
package import Policy

/// Serves the requests about the labels of one local container.
package struct ContainerLabeller {
  let containers: LocalContainers
  /// All ports of the container.
  let ports: [PortIndex]

  /// Returns a newly attached container's identity. Values in the request override known ones.
  package func identity(
    for request: AttachRequest
  ) -> ContainerIdentity {
    var (labels, pod) = (request.labels ?? [:], request.pod)
    for known in ports.map({ containers.containerIdentity(at: $0) }) {
      labels.merge(known.labels ?? [:]) { given, _ in given }
      pod = pod ?? known.pod
    }
    var identity = ContainerIdentity(labels: Labels.usable(labels), pod: pod)
    identity.declaration =
      ports.compactMap { containers.containerIdentity(at: $0).declaration }.first
    return identity
  }

  package var labels: [String: String] {
    var labels: [String: String] = [:]
    for port in ports { labels.merge(containers.containerIdentity(at: port).labels ?? [:]) { $1 } }
    return labels
  }

  /// Updates a container's labels and returns the resulting set.
  package func label(
    _ request: LabelRequest, isDockerEndpoint: Bool,
    _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> [String: String] {
    if isDockerEndpoint
      || ports.contains(where: { containers.containerIdentity(at: $0).pod != nil })
    {
      throw .request(
        RequestValidationError(
          "that container's labels are managed by Docker or Kubernetes", field: "container",
          accepted: "them by `docker run --label`, `weft attach --label` or `kubectl label`"))
    }
    var labels: [String: String] = self.labels
    for key in request.remove { labels[key] = nil }
    labels.merge(request.labels) { $1 }
    do { try Labels.check(labels) } catch { throw .request(error) }
    for port in ports { outbox.emit(.identitySet(port, ContainerIdentity(labels: labels))) }
    return labels
  }
}
