// SPDX-License-Identifier: Apache-2.0

/// Container information passed from the Docker API proxy to weftd's network driver.
///
/// Docker stores it as endpoint options and gives it to the driver at each start, when the
/// container cannot be inspected. The option keys are a persistent format.
package struct DockerProxyEndpointOptions: Equatable, Sendable {
  /// The name of the proxy's Docker network.
  package static let network: String = "weft-env"
  /// The driver option that marks the proxy's network.
  package static let networkOption: String = "weft.proxy"
  /// The label that marks a new container before it is connected to the proxy's network.
  package static let label: String = "weft.proxy"

  /// The full container ID.
  package let container: String
  /// The addresses requested by `WEAVE_CIDR`.
  package let addresses: [AddressArgument]
  /// The container name at creation time.
  package let name: String
  package let hosts: DockerHostsFile
  /// Whether Docker (before 28) joins before the namespace exists, and moves the interface later.
  package let isMoved: Bool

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

  /// Returns nil if the options were not written by the proxy.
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

  /// The endpoint options that Docker stores.
  package var options: [String: String] {
    [
      "weft.container": container,
      "weft.addresses": addresses.map(\.description).joined(separator: " "),
      "weft.name": name, "weft.hosts": hosts.path, "weft.hostname": hosts.hostname,
      "weft.moved": "\(isMoved)",
    ]
  }
}
