// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import HostNetwork
internal import Inet
internal import Reports

// Which containers a request means, and which are in its way.
extension Containers {
  /// The ports of the container that has this host interface, without those of Docker.
  func ports(ofContainerBehind hostEnd: String) -> [PortIndex] {
    let own: Attachment? = port(behind: hostEnd).flatMap { all[$0] }
    guard let namespace = own?.interface.record.container else { return [] }
    return Array(all.filter { $1.matches(namespace) && !$1.isDockers }.keys)
  }

  /// The ports of the containers that some paths lead to.
  func ports(inNamespaces paths: [String]) -> [PortIndex] {
    all.compactMap { paths.contains($1.interface.record.namespacePath) ? $0 : nil }
  }

  /// The ports on the overlay of the one container that has this namespace, address or name.
  func ports(
    called text: String, among members: [PortIndex: Member]
  ) throws(ControlPlaneError) -> [PortIndex] {
    let found = members.compactMap { port, member -> String? in
      guard let path = namespacePath(of: port) else { return nil }
      let words = [path, ContainerNamespace.label(path)] + member.addresses.map(\.description)
      return words.contains(text) || member.names.contains(text.lowercased()) ? path : nil
    }
    guard let path = found.first else { throw .notAttached(String(text.prefix(128))) }
    guard Set(found).count == 1 else {
      throw .request(
        RequestError("several are called \(text)", field: "container", accepted: "an address"))
    }
    return ports.filter { namespacePath(of: $0) == path && all[$0]?.vlan == nil }
  }

  /// Throws if a container is attached otherwise than to a VLAN.
  func checkNoneIsOnOverlay() throws(ControlPlaneError) {
    guard all.values.allSatisfy({ $0.vlan != nil }) else {
      throw .alreadyAttached(
        "containers of this host are attached with addresses; detach them first, `weft ps` lists"
          + " them, or run `weft reset --force`, which does")
    }
  }

  /// Throws if a container has one of these addresses.
  func checkNoneHas(_ prefixes: [IPv4Prefix]) throws(ControlPlaneError) {
    for prefix in prefixes {
      if let holder = all.holder(of: prefix.address) {
        throw .alreadyAttached("\(prefix.address) is in use: \(holder.place) has it")
      }
    }
  }
}
