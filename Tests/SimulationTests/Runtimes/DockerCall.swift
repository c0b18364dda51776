// SPDX-License-Identifier: Apache-2.0

/// One request of a tool to Docker. `Tests/Clients/Support/docker-calls` sends the same requests to
/// a real Docker. Containers are numbered in the order of their creation.
enum DockerCall: Codable {
  /// Where the settings of a container or an endpoint come from.
  enum Source: String, Codable {
    case fresh
    /// Everything of the last inspection, with the MAC address if the API takes one.
    case copy
    case copyWithoutMAC
    /// The last inspection, but of the endpoint only a requested address.
    case form
  }

  /// Without a name, Docker chooses one.
  case create(name: String?, application: String, policy: String, from: Source)
  case inspect(container: Int)
  case start(container: Int)
  case stop(container: Int)
  case remove(container: Int)
  case rename(container: Int, name: String)
  case disconnect(container: Int)
  case connect(container: Int, from: Source)
  /// The application dies, and Docker tries once to restart it.
  case crash(container: Int)
  case pause(milliseconds: Int)
}

/// The tools that replace a container by one with the same name.
enum Updater: CaseIterable {
  /// `recreate_container` and `connect_container_to_networks` in compose/service.py of Compose 1.
  case compose1
  /// `recreateContainer` in docker/compose.
  case compose2
  /// `docker compose down` and `up`.
  case downAndUp
  /// `StartContainer` in containrrr/watchtower.
  case oldWatchtower
  /// `CreateTargetContainer` in nicholas-fedor/watchtower.
  case watchtower
  /// `ContainerService.Recreate` in api/docker/container.go of portainer/portainer.
  case portainer
  /// The same, when the new container is taken back.
  case portainerRollback
  /// Portainer's form "Duplicate/Edit", with the name left as it is: useCreateMutation.tsx and
  /// NetworkTab/toRequest.ts in app/react/docker/containers/CreateView.
  case portainerForm

  /// `new` is the number of the next container.
  func calls(replacing container: SimulatedDocker.Container, by new: Int) -> [DockerCall] {
    let (old, name) = (container.number, container.name)
    let temporary = "0123456789ab_\(name)"
    func create(_ name: String?, _ source: DockerCall.Source) -> DockerCall {
      .create(
        name: name, application: container.application, policy: container.policy, from: source)
    }
    let (inspect, stop) = (DockerCall.inspect(container: old), DockerCall.stop(container: old))
    let (remove, start) = (DockerCall.remove(container: old), DockerCall.start(container: new))
    let setAside = DockerCall.rename(container: old, name: "\(name)-old")
    let takeName = DockerCall.rename(container: new, name: name)
    switch self {
    case .compose1:
      return [
        stop, .rename(container: old, name: temporary), create(name, .fresh),
        .disconnect(container: new), .connect(container: new, from: .fresh), start, remove,
      ]
    case .compose2: return [create(temporary, .fresh), stop, remove, takeName, start]
    case .downAndUp: return [stop, remove, create(name, .fresh), start]
    case .oldWatchtower:
      return [
        inspect, stop, remove, create(name, .copyWithoutMAC), .disconnect(container: new),
        .connect(container: new, from: .copyWithoutMAC), start,
      ]
    case .watchtower: return [inspect, stop, remove, create(nil, .copy), takeName, start]
    case .portainer:
      return [
        inspect, stop, setAside, .disconnect(container: old), create(name, .copy), start, remove,
      ]
    case .portainerRollback:
      return [
        inspect, stop, setAside, .disconnect(container: old), create(name, .copy),
        .stop(container: new), .remove(container: new), .rename(container: old, name: name),
        .connect(container: old, from: .copy), .start(container: old),
      ]
    case .portainerForm: return [inspect, stop, setAside, create(name, .form), start, remove]
    }
  }
}
