// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ControlClient
import Inet
import ReportText
import Reports

/// `weft attach`.
struct Attach: ParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Give a container an interface with addresses in the overlay.",
    usage: """
      weft attach (--netns <path> | --pid <n>) [--mac <mac>] [--interface <name>]
        [--name <name> ... | --without-dns] [--resolver] [--wait <seconds>]
        [--socket <path>] [--json] [<address> ...]
      weft attach [--name <name> ... | --without-dns] [--json] [<address> ...] <container>
      weft attach (--netns <path> | --pid <n>) --vlan <n> --parent <name>
        [--gateway <ip>] [<address> ...]
      weft attach (--netns <path> | --pid <n>) --memif [--mac <mac>] [<address> ...]
      weft attach --memif-socket <path> [--mac <mac>] [<address> ...]
      """,
    discussion: """
      Makes a veth pair with one end in the container's network namespace and prints the \
      addresses, separated by spaces and without their prefix length. A container that is \
      attached already gets the addresses in addition.

      Without addresses it gets one that nobody else in the cluster has, of the default subnet. An \
      address is one of

        10.32.0.1/12       this one, with its subnet's prefix length; also ip:10.32.0.1/12
        net:10.40.0.0/24   one of this subnet that nobody has
        net:default        one of the default subnet that nobody has

      Containers of all hosts find it by its name, which is that of its network namespace unless \
      --name says another one. With --resolver programs in it ask weftd for names.

      A container of Docker has its own names, and the same addresses again after each start.

      With --vlan it is on that VLAN instead of the overlay. It gets the addresses that are named, \
      or none, for a client of DHCP.

      With --memif or --memif-socket it is a port in shared memory, for programs of DPDK or VPP. \
      As memif cannot tell its client who it is, further lines give socket, address, MAC address \
      and MTU, and DPDK's --vdev argument.

      Other hosts may have to agree first; 'weft status ipam' says whom weftd waits for.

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

      EXIT CODES
        0     attached
        1     weftd refused or failed
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """)

  @OptionGroup var namespace: NamespaceOptions
  @OptionGroup var memif: MemifOptions

  @Option(
    help: ArgumentHelp("The interface's MAC address; else one is made.", valueName: "mac"),
    transform: Reading.mac)
  var mac: MACAddress?

  @Option(
    help: ArgumentHelp("The interface's name in the container, up to 15 bytes.", valueName: "name"))
  var interface: String?

  @Option(
    help: ArgumentHelp(
      "How long to wait for addresses, 1 to \(AttachRequest.waitSecondsMax); else "
        + "\(AttachRequest.usualWaitSeconds).", valueName: "seconds"))
  var wait: Int32?

  @Option(
    name: .customLong("name"),
    help: ArgumentHelp(
      "A name for the container, with or without the domain; may be given up to "
        + "\(AttachRequest.nameCountMax) times.", valueName: "name"))
  var names: [String] = []

  @Option(
    help: ArgumentHelp(
      "What policies and services choose it by; may be repeated.", valueName: "key=value"))
  var label: [String] = []

  @Flag(help: "Give the container no name.")
  var withoutDns = false

  @Flag(
    help: ArgumentHelp(
      "Have programs in the container ask weftd for names.",
      discussion: """
        Writes /etc/netns/NAME/resolv.conf, which 'ip netns exec' uses, or with --pid the \
        container's own /etc/resolv.conf.
        """))
  var resolver = false

  @Flag(
    inversion: .prefixedNo,
    help: "Keep it to its own addresses and subnets; else it is if an address is found for it.")
  var isolation: Bool?

  @Flag(help: "Give it no route for multicast.")
  var noMulticastRoute: Bool = false

  @Flag(help: "Have its /etc/hosts give its addresses on the overlay for its own name.")
  var rewriteHosts: Bool = false

  @Option(
    name: .customLong("add-host"),
    help: ArgumentHelp(
      "One more line for that file; implies --rewrite-hosts.", valueName: "name:ip"),
    transform: HostsFile.entry)
  var addedHosts: [String] = []

  @Option(help: ArgumentHelp("Put it on this VLAN, 1 to 4094.", valueName: "n"))
  var vlan: Int32?

  @Option(help: ArgumentHelp("The host's interface that carries that VLAN.", valueName: "name"))
  var parent: String?

  @Option(
    help: ArgumentHelp("Its default route, unless it has one.", valueName: "ip"),
    transform: { text in
      guard let address = IPv4Address(text) else {
        throw ValidationError("'\(text)' is not an address: give one like 192.168.100.1")
      }
      return address
    })
  var gateway: IPv4Address?

  @Argument(
    help: ArgumentHelp(
      "Up to eight addresses, or subnets to get one of; none for the default subnet.",
      valueName: "address"))
  var words: [String] = []

  @OptionGroup var connection: ConnectionOptions

  private var writesHosts: Bool { rewriteHosts || !addedHosts.isEmpty }
  private var chosenNames: [String]? { withoutDns ? [] : names.isEmpty ? nil : names }

  /// What is asked for a namespace, and what instead if it is a container of Docker.
  private func requests() throws -> (plain: AttachRequest, docker: DockerAttachRequest?) {
    let (addresses, container) = try namespace.read(words, by: Reading.address)
    var plain = AttachRequest(
      netns: namespace.netns, pid: namespace.pid, addresses: addresses, mac: mac,
      interface: interface, waitSeconds: wait, names: chosenNames, isolated: isolation,
      multicastRoute: noMulticastRoute ? false : nil)
    (plain.vlan, plain.parent, plain.gateway) = (vlan, parent, gateway)
    plain.memif = memif.socket
    var docker = container.map {
      DockerAttachRequest(container: $0, addresses: addresses, names: chosenNames)
    }
    plain.labels = label.isEmpty ? nil : try Reading.labels(label)
    docker?.labels = plain.labels
    docker?.isolated = plain.isolated
    docker?.multicastRoute = plain.multicastRoute
    docker?.hosts = writesHosts ? addedHosts : nil
    return (plain, docker)
  }

  func validate() throws {
    guard names.isEmpty || !withoutDns else {
      throw ValidationError("a container without a name is given one: give --name or --without-dns")
    }
    let (request, docker) = try requests()
    try memif.check(namespace, container: docker?.container)
    guard memif.socket == nil || gateway == nil && !resolver && !writesHosts else {
      throw ValidationError(
        "the client of a memif port has its own routes and resolver: leave --gateway, --resolver"
          + " and the options for /etc/hosts out")
    }
    if let docker {
      guard mac == nil, interface == nil, wait == nil, !resolver else {
        throw ValidationError("--mac, --interface, --wait and --resolver need --netns or --pid")
      }
      guard vlan == nil, parent == nil, gateway == nil else {
        throw ValidationError(
          "--vlan, --parent and --gateway need --netns or --pid; or use `docker network connect`")
      }
      return try Reading.check(docker.check)
    }
    guard parent == nil || !resolver else {
      throw ValidationError("weftd answers no queries on a VLAN: leave --resolver out")
    }
    try Reading.check(request.validated)
    if resolver || writesHosts { try ContainerFiles.check(namespace) }
  }

  func run() throws {
    let (request, docker) = try requests()
    var server: NamesReport?
    if resolver {
      let names = try connection.daemon.call(API.names)
      guard names.hasContainersServer else { throw Failure.exit(withoutServer: names) }
      server = names
    }
    let report = try connection.daemon.ask { client throws(ControlClientError) in
      if let docker {
        try client.call(API.attachDocker, docker)
      } else {
        try client.call(API.attach, request)
      }
    }
    try connection.show(report, as: TextReport.text(attached:))
    let files = ContainerFiles(pid: report.pid ?? namespace.pid, netns: namespace.netns)
    if let server {
      let servers = server.containersServers.map { "nameserver \($0)\n" }
      // With the domain to search each short name is a full one, which all networks hear.
      let usual: IPv4Prefix? = try connection.daemon.call(API.status).allocation?.defaultSubnet
      let hearsAll: Bool =
        usual.map { subnet in report.addresses.contains { $0.covers(subnet) } } ?? true
      let search: String = hearsAll ? "search \(server.domain)\n" : ""
      try files.write(search + servers.joined(), to: "resolv.conf")
    }
    guard writesHosts else { return }
    let text = HostsFile.text(report.addresses, names: files.hostNames + names, more: addedHosts)
    try files.write(text, to: "hosts")
  }
}
