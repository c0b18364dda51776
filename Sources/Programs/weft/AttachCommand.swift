// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import ContainerRuntimeAPI
import DNSAPI
import HostAPI
import IPAMAPI
import Inet
import StatusAPI

struct AttachCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "attach",
    abstract: "Attach a container to the overlay network.",
    usage: """
      weft attach (--netns <path> | --pid <n>) [--mac <mac>] [--interface <name>]
        [--name <name> ... | --without-dns] [--resolver] [--wait <seconds>]
        [--socket <path>] [--json] [<address> ...]
      weft attach [--name <name> ... | --without-dns] [--json] [<address> ...] <container>
      weft attach (--netns <path> | --pid <n>) --vlan <n> --parent <name>
        [--gateway <ip>] [<address> ...]
      weft attach (--netns <path> | --pid <n>) --memif [--mac <mac>] [<address> ...]
      weft attach --memif-socket <path> [--mac <mac>] [<address> ...]
      weft attach --vhost-socket <path> [--vhost-options <list>] [--mac <mac>]
        [<address> ...]
      """,
    discussion: """
      Creates a veth pair with one end in the container's network namespace, and prints the \
      addresses, separated by spaces and without prefix lengths. If the container is already \
      attached, the addresses are added.

      By default, one address is allocated from the default subnet. An <address> is one of:

        10.32.0.1/12       a fixed address with its prefix length; also ip:10.32.0.1/12
        net:10.40.0.0/24   a free address from this subnet
        net:default        a free address from the default subnet

      The container gets a cluster-wide DNS name: the name of its network namespace, or --name. \
      With --resolver, the container uses weftd as its DNS server.

      A Docker container uses its Docker names, and keeps its addresses across restarts.

      With --vlan, the container joins that VLAN instead of the overlay. Specify fixed addresses, \
      or none if it runs a DHCP client.

      --memif and --memif-socket create a shared-memory port for a DPDK or VPP application. memif \
      cannot configure its client, so the output also lists the socket, address, MAC address, MTU \
      and DPDK's --vdev argument.

      --vhost-socket creates a vhost-user port for a virtual machine, and needs the package \
      weft-dpdk. The output lists the address, MAC address and MTU to give the guest.

      Allocation may have to wait for other hosts; 'weft status ipam' shows which.

      EXAMPLES
        weft attach net:10.40.0.0/24 web
        weft attach --netns c1
        weft attach --netns c1 --name db --resolver
        weft attach --netns c1 --label app=web
        weft attach --netns c1 10.32.0.1/12
        weft attach --netns router --no-isolation
        weft attach --rewrite-hosts --add-host db:10.32.0.9 web
        weft attach --netns c1 net:default net:10.40.0.0/24
        weft attach --pid 4242 10.32.0.2/12 192.168.7.2/24
        weft attach --netns c2 --interface eth1 10.32.0.3/12
        weft attach --netns c3 --vlan 100 --parent eth1 192.168.100.7/24
        weft attach --netns c4 --memif
        weft attach --memif-socket /run/weft/fw/memif.sock --name fw 10.32.0.5/12
        weft attach --vhost-socket /run/vm1/net.sock --vhost-options client=1

      \(ExitCodeHelp.section())
      """)

  @OptionGroup var namespace: NamespaceOptions
  @OptionGroup var memif: MemifOptions
  @OptionGroup var vhost: VhostSocketOption

  @Option(
    help: ArgumentHelp(
      "The vhost-user port's options, such as client=1 if QEMU listens.", valueName: "list"))
  var vhostOptions: String?

  @Option(
    help: ArgumentHelp("The interface's MAC address (default: generated).", valueName: "mac"),
    transform: ArgumentParsers.mac)
  var mac: MACAddress?

  @Option(
    help: ArgumentHelp("The interface's name in the container, up to 15 bytes.", valueName: "name"))
  var interface: String?

  @Option(
    help: ArgumentHelp(
      "Seconds to wait for address allocation, 1 to \(AttachRequest.waitSecondsMax) (default: "
        + "\(AttachRequest.defaultWaitSeconds)).", valueName: "seconds"))
  var wait: Int32?

  @Option(
    name: .customLong("name"),
    help: ArgumentHelp(
      "A DNS name for the container, with or without the domain; repeatable up to "
        + "\(AttachRequest.nameCountMax) times.", valueName: "name"))
  var names: [String] = []

  @Option(
    help: ArgumentHelp(
      "A label for policy and service selectors; repeatable.", valueName: "key=value"))
  var label: [String] = []

  @Flag(help: "Do not register a DNS name.")
  var withoutDns = false

  @Flag(
    help: ArgumentHelp(
      "Make weftd the container's DNS server.",
      discussion: """
        Writes /etc/netns/NAME/resolv.conf, which 'ip netns exec' uses, or with --pid the \
        container's own /etc/resolv.conf. 'weft detach' restores the file.
        """))
  var resolver = false

  @Flag(
    inversion: .prefixedNo,
    help: """
      Restrict the container to its own addresses and subnets (default: on if Weft allocates an \
      address).
      """)
  var isolation: Bool?

  @Flag(help: "Do not add a multicast route.")
  var noMulticastRoute: Bool = false

  @Flag(help: "Map the container's hostname to its overlay addresses in its /etc/hosts.")
  var rewriteHosts: Bool = false

  @Option(
    name: .customLong("add-host"),
    help: ArgumentHelp(
      "Add an entry to the container's /etc/hosts; implies --rewrite-hosts.", valueName: "name:ip"),
    transform: HostsFile.entry)
  var addedHosts: [String] = []

  @Option(help: ArgumentHelp("Attach to this VLAN, 1 to 4094.", valueName: "n"))
  var vlan: Int32?

  @Option(help: ArgumentHelp("The host's interface that carries that VLAN.", valueName: "name"))
  var parent: String?

  @Option(
    help: ArgumentHelp(
      "The default gateway, unless the container already has one.", valueName: "ip"),
    transform: { text in
      guard let address = IPv4Address(text) else {
        throw ValidationError("'\(text)' is not an address: give one like 192.168.100.1")
      }
      return address
    })
  var gateway: IPv4Address?

  @Argument(
    help: ArgumentHelp(
      "Up to eight addresses, or subnets to allocate from (default: the default subnet).",
      valueName: "address"))
  var words: [String] = []

  @OptionGroup var families: AddressFamilyOptions
  @OptionGroup var connection: APIClientOptions

  private var writesHosts: Bool { rewriteHosts || !addedHosts.isEmpty }
  private var chosenNames: [String]? { withoutDns ? [] : names.isEmpty ? nil : names }

  /// Builds the namespace request and, if a Docker container is named, the request to send instead.
  private func requests() throws -> (plain: AttachRequest, docker: DockerAttachRequest?) {
    let (addresses, container) = try namespace.read(words, by: ArgumentParsers.address)
    var plain = AttachRequest(
      netns: namespace.netns, pid: namespace.pid, addresses: addresses, mac: mac,
      interface: interface, waitSeconds: wait, names: chosenNames, isolated: isolation,
      multicastRoute: noMulticastRoute ? false : nil)
    (plain.vlan, plain.parent, plain.gateway) = (vlan, parent, gateway)
    plain.memif = memif.socket
    plain.vhost = vhost.vhostSocket
    plain.vhostOptions = vhostOptions
    var docker = container.map {
      DockerAttachRequest(container: $0, addresses: addresses, names: chosenNames)
    }
    plain.labels = label.isEmpty ? nil : try ArgumentParsers.labels(label)
    docker?.labels = plain.labels
    docker?.isolated = plain.isolated
    docker?.multicastRoute = plain.multicastRoute
    docker?.hosts = writesHosts ? addedHosts.map { $0 + DockerHostsEntries.marker } : nil
    return (plain, docker)
  }

  func validate() throws {
    guard names.isEmpty || !withoutDns else {
      throw ValidationError("--name and --without-dns are mutually exclusive")
    }
    let (request, docker) = try requests()
    try memif.check(namespace, container: docker?.container)
    guard memif.socket == nil || gateway == nil && !resolver && !writesHosts else {
      throw ValidationError(
        "a memif client has its own routes and resolver: omit --gateway, --resolver and the "
          + "/etc/hosts options")
    }
    try vhost.check(container: docker?.container)
    guard vhost.vhostSocket == nil || !resolver && !writesHosts else {
      throw ValidationError("a guest has its own files: omit --resolver and the /etc/hosts options")
    }
    if let docker {
      guard vhostOptions == nil else { throw ValidationError("--vhost-options needs a socket") }
      guard mac == nil, interface == nil, wait == nil, !resolver else {
        throw ValidationError("--mac, --interface, --wait and --resolver need --netns or --pid")
      }
      guard vlan == nil, parent == nil, gateway == nil else {
        throw ValidationError(
          "--vlan, --parent and --gateway need --netns or --pid; or use `docker network connect`")
      }
      return try ArgumentParsers.check(docker.check)
    }
    guard parent == nil || !resolver else {
      throw ValidationError("weftd does not serve DNS on a VLAN: omit --resolver")
    }
    try ArgumentParsers.check(request.validated)
    if resolver || writesHosts { try ContainerEtcFiles.check(namespace) }
  }

  func run() throws {
    let (request, docker) = try requests()
    var server: DNSStatusReport?
    if resolver {
      let names = try connection.daemon.call(API.names)
      guard names.hasContainerNameserver else { throw ErrorReporter.exit(withoutServer: names) }
      server = names
    }
    let snapshot: DockerHostsSnapshot? =
      writesHosts ? docker.flatMap { DockerHostsSnapshot(container: $0.container) } : nil
    let report = try connection.daemon.withClient { client throws(APIClientError) in
      if let docker {
        try client.call(API.attachDocker, docker)
      } else {
        try client.call(API.attach, request)
      }
    }
    try connection.show(report) {
      TextReport.text(attached: $0, ipv6: families.showsIPv6 ? $0.ipv6Prefix : nil)
    }
    let files = ContainerEtcFiles(pid: report.pid ?? namespace.pid, netns: namespace.netns)
    if let server {
      let servers = server.containerNameservers.map { "nameserver \($0)\n" }
      // A search domain turns short names into FQDNs, which resolve across all subnets.
      let usual: IPv4Prefix? = try connection.daemon.call(API.status).allocation?.defaultSubnet
      let hearsAll: Bool =
        usual.map { subnet in report.addresses.contains { $0.covers(subnet) } } ?? true
      let search: String = hearsAll ? "search \(server.domain)\n" : ""
      try files.write(search + servers.joined(), to: "resolv.conf")
    }
    guard writesHosts else { return }
    let text = HostsFile.text(report.addresses, names: files.hostNames + names, more: addedHosts)
    try files.write(
      text, to: "hosts", saving: snapshot?.pid == report.pid ? snapshot?.contents : nil)
  }
}
