// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import HostAPI
import Inet
import Policy

/// A container's place in its Compose project.
struct ComposeService {
  let project: String
  let name: String
  /// The services of `depends_on`.
  let dependencies: [String]
  /// Whether the container writes to a volume, and no `weft.service` says that replicas are alike.
  let isStateful: Bool
  let prefixes: [IPv4Prefix]

  init?(_ container: DockerContainer) {
    guard let labels = container.Config.Labels, let project = labels["com.docker.compose.project"],
      let name = labels[ContainerDeclaration.composeServiceLabel]
    else { return nil }
    (self.project, self.name) = (project, name)
    // Each entry is SERVICE:CONDITION:RESTART.
    dependencies = labels["com.docker.compose.depends_on", default: ""].split(separator: ",")
      .map { String($0.prefix { $0 != ":" }) }
    isStateful =
      labels[NetworkLabels.Key.service.rawValue] == nil
      && container.Mounts?.contains { $0.Type == "volume" && $0.RW == true } == true
    prefixes = (container.NetworkSettings.Networks ?? [:]).values.compactMap(\.prefix)
  }
}

extension ContainerWatcher {
  /// Reports a local service with a volume that also runs on another host, if a local service
  /// depends on it. Compose starts the services of `depends_on` on every host, each with its own
  /// data.
  func duplicatedVolumeProblems() async -> [Problem] {
    let services: [ComposeService] = known.values.compactMap(\.compose)
    let wanted = Set(services.flatMap { one in one.dependencies.map { [one.project, $0] } })
    let suspects = services.filter { $0.isStateful && wanted.contains([$0.project, $0.name]) }
    guard !suspects.isEmpty else { return [] }
    let local = Set(await control.attachmentReports().flatMap(\.addresses).map(\.address))
    var problems: Set<String> = []
    for service in suspects {
      let own: [IPv4Prefix] = service.prefixes.filter { local.contains($0.address) }
      // The lookup fails only if DNS is disabled.
      let found: [String] = (try? await control.lookUp(service.name)) ?? []
      let others: [IPv4Address] = found.compactMap { IPv4Address($0) }.filter { address in
        !local.contains(address) && own.contains { $0.contains(address) }
      }
      guard let other: IPv4Address = others.min() else { continue }
      problems.insert(
        "\(service.name) of the project \(service.project) runs here and at \(other), each with "
          + "its own volume, so clients on the two hosts see different data; remove one and start "
          + "its clients with `up --no-deps`, or give \(service.name) the label weft.service")
    }
    return problems.sorted().prefix(8).coded(.volumeDuplicated)
  }
}
