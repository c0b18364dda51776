// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import ContainerRuntimeAPI
import Flows
import HostAPI
import IPAMAPI
import Inet

struct DetachCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "detach",
    abstract: "Detach a container, or remove some of its addresses.",
    usage: """
      weft detach (--netns <path> | --pid <n>) [--interface <name>] [--socket <path>] [--json] \
        [<address> ...]
      weft detach [--socket <path>] [--json] [<address> ...] <container>
      weft detach --memif-socket <path> [--socket <path>] [--json] [<address> ...]
      weft detach --vhost-socket <path> [--socket <path>] [--json] [<address> ...]
      """,
    discussion: """
      Removes the given addresses, or all of them, and releases them for reuse. The interface is \
      deleted with its last address. Prints the removed addresses in the order given, separated by \
      spaces and without prefix lengths.

      With the last interface, the files that --resolver and --rewrite-hosts replaced are \
      restored. --netns restores them even if the namespace no longer exists.

      Detaching a memif or vhost-user port disconnects its client and removes weftd's socket. To \
      detach a [[port]], remove it from the configuration.

      EXAMPLES
        weft detach net:10.40.0.0/24 web
        weft detach --netns c1
        weft detach --pid 4242 192.168.7.2/24

      \(ExitCodeHelp.section())
      """)

  @OptionGroup var namespace: NamespaceOptions
  @OptionGroup var memif: MemifOptions
  @OptionGroup var vhost: VhostSocketOption

  @Option(help: ArgumentHelp("Detach only this interface of the container.", valueName: "name"))
  var interface: String?

  @Argument(
    help: ArgumentHelp(
      "Addresses to remove, or their subnets, like net:default (default: all).",
      valueName: "address"))
  var words: [String] = []

  @OptionGroup var families: AddressFamilyOptions
  @OptionGroup var connection: APIClientOptions

  /// Returns nil unless the arguments name a Docker container.
  private func dockerRequest() throws -> DockerAttachRequest? {
    let (addresses, container) = try namespace.read(words, by: ArgumentParsers.heldOrSubnet)
    return container.map { DockerAttachRequest(container: $0, addresses: addresses) }
  }

  private func request() throws -> DetachRequest {
    var request = DetachRequest(netns: namespace.netns, pid: namespace.pid, interface: interface)
    request.memif = memif.socket
    request.vhost = vhost.vhostSocket
    request.arguments = try words.map(ArgumentParsers.heldOrSubnet)
    return request
  }

  func validate() throws {
    try memif.check(namespace, container: dockerRequest()?.container)
    try vhost.check(container: dockerRequest()?.container)
    if let docker = try dockerRequest() {
      guard interface == nil else { throw ValidationError("--interface needs --netns or --pid") }
      return try ArgumentParsers.check(docker.check)
    }
    try ArgumentParsers.check(request().validated)
  }

  func run() throws {
    let restorer = EtcFileRestorer(client: connection.daemon.client)
    if let docker = try dockerRequest() {
      let taken = try connection.daemon.withClient { client throws(APIClientError) in
        try detach(docker, by: client)
      }
      restorer.restore(after: taken)
      return try connection.show(taken, as: { line(of: $0, typed: docker.addresses) })
    }
    let (request, typed) = (try request(), try words.map(ArgumentParsers.heldOrSubnet))
    var freed: [IPv4Prefix] = []
    // The files outlive a lost attachment, and a report may name the namespace in another way.
    defer { restorer.restore(pid: namespace.pid, netns: namespace.netns, freed: freed) }
    let taken: [AttachmentReport] = try connection.daemon.call(API.detach, request)
    freed = taken.flatMap(\.addresses)
    restorer.restore(after: taken)
    try connection.show(taken, as: { line(of: $0, typed: typed) })
  }

  /// Detaches Docker's container of that name or, if Docker has none, any other.
  private func detach(
    _ docker: DockerAttachRequest, by client: APIClient
  ) throws(APIClientError) -> [AttachmentReport] {
    do {
      return try client.call(API.detachDocker, docker)
    } catch {
      guard case .refused = error,
        let found = ContainerIndex(client).attachmentOutsideDocker(called: docker.container)
      else { throw error }
      var request = DetachRequest(
        netns: found.process == nil ? found.netns : nil, pid: found.process)
      request.arguments = docker.addresses
      return try client.call(API.detach, request)
    }
  }

  private func line(of taken: [AttachmentReport], typed: [AddressArgument]) -> String {
    let usual: IPv4Prefix? =
      typed.contains(.defaultSubnet) ? try? connection.daemon.client.call(API.defaultSubnet) : nil
    let isOnOverlay: Bool = taken.allSatisfy { $0.vlan == nil }
    return TextReport.addresses(
      taken, typed: typed, defaultSubnet: usual,
      ipv6: isOnOverlay ? families.prefix(connection.daemon) : nil)
  }
}
