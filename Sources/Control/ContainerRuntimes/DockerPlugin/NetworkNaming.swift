// SPDX-License-Identifier: Apache-2.0

import APICore
import Components
import IPAMAPI

/// Docker does not tell a driver the name of a network. Without the proxy, a network with neither a
/// name option nor a subnet gets the default subnet, and is one network with all others there.
enum NetworkNaming {
  static let placeholder: String = "NETWORK_NAME"

  /// How to create a separate network without the proxy. A Compose file cannot give the name,
  /// because Compose 2 accepts `ipam.options` but does not pass them to Docker.
  static let advice: String =
    "run `docker network create -d weft --ipam-driver weft --ipam-opt name=\(placeholder) "
    + "\(placeholder)` with the network's other options (compose: then declare the network as "
    + "{external: true, name: \(placeholder)}); \(choice)"

  private static let choice: String =
    "replace \(placeholder) with a name that only this network has, such as shop_default for the "
    + "project shop; use the same name on every host"

  /// Refuses the placeholder, which would merge all networks into which the advice is pasted.
  static func check(_ name: String) throws(ServiceError) {
    guard name == placeholder else { return }
    throw ServiceError(.invalidRequest, "the IPAM option name is still the placeholder: \(choice)")
  }

  /// Reports networks that were meant to be separate. One network that was created by hand is the
  /// way to use the default subnet, but one of Compose may meet another project on any host.
  static func problems(
    inDefaultSubnet networks: [ContainerWatcher.NetworkDescription]
  ) -> [Problem] {
    let unnamed: [ContainerWatcher.NetworkDescription] = networks.filter {
      $0.IPAM?["Options"][NetworkRequest.option].string == nil
    }
    let hasProject: Bool = unnamed.contains { $0.Labels?["com.docker.compose.project"] != nil }
    let names: [String] = unnamed.map { $0.Name ?? $0.Id }.sorted()
    guard hasProject || names.count > 1, let list: String = names.abridged else { return [] }
    return [
      Problem(
        .networkUnnamed,
        "Docker's networks in the default subnet (here: \(list)) are one network on all hosts, so "
          + "a name like db can lead to another project's container; remove each on all hosts "
          + "(compose: down) and create it again: \(advice)")
    ]
  }
}
