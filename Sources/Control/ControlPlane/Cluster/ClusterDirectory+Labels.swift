// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Reports

// What requests about labels mean. The ports are always those of one container.
extension ClusterDirectory {
  /// Who a container is that was just attached: what the request says, and else what is known.
  func badge(for request: AttachRequest, at ports: [PortIndex]) -> Badge {
    var (labels, pod) = (request.labels ?? [:], request.pod)
    for known in ports.map({ badge(at: $0) }) {
      labels.merge(known.labels ?? [:]) { given, _ in given }
      pod = pod ?? known.pod
    }
    return Badge(labels: Labels.usable(labels), pod: pod)
  }

  /// All labels of a container.
  func labels(at ports: [PortIndex]) -> [String: String] {
    var labels: [String: String] = [:]
    for port in ports { labels.merge(badge(at: port).labels ?? [:]) { $1 } }
    return labels
  }

  /// Changes the labels of a container; returns all that it has then.
  func label(
    _ request: LabelRequest, at ports: [PortIndex], isDockers: Bool, _ outbox: inout Outbox
  ) throws(ControlPlaneError) -> [String: String] {
    if isDockers || ports.contains(where: { badge(at: $0).pod != nil }) {
      throw .request(
        RequestError(
          "Docker or Kubernetes keeps the labels of that container", field: "container",
          accepted: "them by `docker run --label`, `weft attach --label` or `kubectl label`"))
    }
    var labels: [String: String] = self.labels(at: ports)
    for key in request.remove { labels[key] = nil }
    labels.merge(request.labels) { $1 }
    do { try Labels.check(labels) } catch { throw .request(error) }
    for port in ports { outbox.tell(.introduced(port, Badge(labels: labels))) }
    return labels
  }
}
