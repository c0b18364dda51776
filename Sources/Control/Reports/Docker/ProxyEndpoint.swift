// SPDX-License-Identifier: Apache-2.0

/// What the proxy for Docker's API tells weftd's driver of a container.
///
/// Docker stores it with the container, as the options of an endpoint, and hands it to the driver
/// at each start, when it answers no question about that container. The keys are a stored format.
package struct ProxyEndpoint: Equatable, Sendable {
  /// The network that has such endpoints.
  package static let network: String = "weft-env"
  /// The option by which the driver knows that network.
  package static let networkOption: String = "weft.proxy"
  /// The label of a container that is created to join it, which tells so before it has.
  package static let label: String = "weft.proxy"

  /// The container's whole identifier.
  package let container: String
  /// What it is to have.
  package let addresses: [AddressArgument]
  /// Its name in Docker when it was created.
  package let name: String
  /// Its `/etc/hosts`.
  package let hosts: DockerHostsFile
  /// Whether Docker asks before the container has a namespace, and moves the interface there.
  package let isMoved: Bool

  /// Describes a container.
  package init(
    container: String, addresses: [AddressArgument], name: String, hosts: DockerHostsFile,
    isMoved: Bool
  ) {
    self.container = container
    self.addresses = addresses
    self.name = name
    self.hosts = hosts
    self.isMoved = isMoved
  }

  /// Reads an endpoint's options; nil if they are not of the proxy.
  package init?(options: [String: String]) {
    let wishes: String = "WEAVE_CIDR=\(options["weft.addresses"] ?? "")"
    guard let container = options["weft.container"], DockerName.isIdentifier(container),
      let addresses = try? DockerAttachRequest.addresses(in: [wishes])
    else { return nil }
    self.init(
      container: container, addresses: addresses, name: options["weft.name"] ?? "",
      hosts: DockerHostsFile(
        path: options["weft.hosts"] ?? "", hostname: options["weft.hostname"], domain: nil),
      isMoved: options["weft.moved"] == "true")
  }

  /// As Docker stores it.
  package var options: [String: String] {
    [
      "weft.container": container,
      "weft.addresses": addresses.map(\.description).joined(separator: " "),
      "weft.name": name, "weft.hosts": hosts.path, "weft.hostname": hosts.hostname,
      "weft.moved": "\(isMoved)",
    ]
  }
}
