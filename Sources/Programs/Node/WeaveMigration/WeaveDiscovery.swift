// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import HostAPI
internal import HostNetwork
internal import IPAM
internal import Inet
internal import Tuning
internal import Posix

// Read-only discovery of the state left by a stopped Weave Net.
extension WeaveMigrationState {
  /// Weave Net's container MTU with fastdp. Without fastdp it is 65,535.
  static let defaultMTU: Int = 1376
  private static let dataLengthMax: UInt64 = 64 << 20

  /// Fills in the state from the Weave router's database and the kernel.
  mutating func survey() throws {
    let machine = try SystemInfo()
    guard !isRouterRunning(on: machine) else {
      throw DaemonError(
        .unavailable, "Weave Net is running, or UDP port \(port) is in use: run 'weave stop'")
    }
    if let data = try data() { (name, peers, range) = (data.name, data.peers, data.range) }
    try surveyLinks(of: machine)
  }

  /// Returns what the kernel shows, while the router may still run.
  static func preview() throws -> WeaveMigrationState {
    var state = WeaveMigrationState()
    try state.surveyLinks(of: SystemInfo())
    return state
  }

  private mutating func surveyLinks(of machine: SystemInfo) throws {
    let datapath: InterfaceIndex? = machine.links.first { $0.name == "datapath" }?.index
    tunnels = machine.links.filter { link in
      link.kind == "vxlan" && link.isUp
        && (link.name == "vxlan-\(port &+ 1)" || datapath != nil && link.masterIndex == datapath)
    }.map(\.name)
    let bridge: Link? = machine.links.first { $0.name == Self.bridge }
    mtu = [mtu, bridge?.mtu].compactMap(\.self).first { 1..<65_535 ~= $0 } ?? Self.defaultMTU
    guard let bridge else { return }
    guard bridge.kind == "bridge" else {
      throw DaemonError(
        .unavailable,
        """
        weave is not a bridge, as with --no-bridged-fastdp: run 'weave reset' and reattach the \
        containers
        """)
    }
    var netlink = try NetlinkSocket()
    name = name ?? bridge.mac.map { PeerName(bits: $0.bits) }
    exposed = try netlink.addresses(of: bridge.index).map(\.prefix)
    let paths: [Int32: String] = namespaces(&netlink)
    for link in machine.links where link.masterIndex == bridge.index && link.name != "vethwe-bridge"
    {
      if let container = try container(behind: link, paths, &netlink) {
        containers.append(container)
      } else {
        strays.append(link.name)
      }
    }
  }

  /// Reads the Weave router's database; nil if `dataPath` is nil.
  func data() throws(DaemonError) -> WeaveDatabase? {
    guard let dataPath else { return nil }
    var reason: String = "not a regular file of at most 64 MiB"
    if let status = try? Files.status(of: dataPath), status.isFile,
      status.size <= Self.dataLengthMax, let bytes = try? Files.read(dataPath, limit: status.size)
    {
      do { return try WeaveDatabase(file: bytes) } catch { reason = error.description }
    }
    throw DaemonError(
      .configuration,
      "\(dataPath) cannot be read: \(reason); pass the router's data file with --weave-data, or "
        + "move this file away and specify a peer to recover the ranges from")
  }

  private func isRouterRunning(on machine: SystemInfo) -> Bool {
    let own: String? = SystemFiles().destination(of: "/proc/self/ns/net")
    return machine.udpReceivers.contains { Int($0.port) == port }
      || ProcessLookup.all.contains {
        SystemFiles().destination(of: NetworkNamespace.path(ofProcess: $0)) == own
          && ProcessLookup.name(of: $0) == "weaver"
      }
  }

  /// Returns the most stable path of each network namespace, by namespace ID.
  private func namespaces(_ netlink: inout NetlinkSocket) -> [Int32: String] {
    let named: [String] = SystemFiles().entries(of: "/run/netns").map { "/run/netns/\($0)" }
    var paths: [Int32: String] = [:]
    for path in known.map(\.namespace) + named
      + ProcessLookup.all.map(NetworkNamespace.path(ofProcess:))
    {
      guard let number = try? netlink.number(of: NetworkNamespace(path: path)) else { continue }
      if paths[number] == nil { paths[number] = path }
    }
    return paths
  }

  private func container(
    behind link: Link, _ paths: [Int32: String], _ netlink: inout NetlinkSocket
  ) throws -> Container? {
    guard link.kind == "veth", let index = link.peerIndex, let number = link.peerNamespace,
      let path = paths[number], let inner = try netlink.link(at: index, namespace: number),
      let mac = inner.mac
    else { return nil }
    var pair = AttachmentReport(
      hostInterface: link.name, interface: inner.name, netns: path, mac: mac,
      addresses: try netlink.addresses(of: index, namespace: number).map(\.prefix), state: .attached
    )
    if let docker = known.first(where: { $0.namespace == path }) {
      pair.container = docker.identifier
      // Docker moved this interface in for one of its networks.
      if inner.name != AttachSpecification.defaultInterfaceName { pair.netns = docker.sandbox }
    }
    let hairpin: [[String]] = KernelFeatureProbes.lines(
      of: "/sys/class/net/\(link.name)/brport/hairpin_mode")
    return Container(pair, mtu: inner.mtu, hasHairpin: hairpin == [["1"]])
  }
}
