// SPDX-License-Identifier: Apache-2.0

import APICore
import ControlPlaneTestSupport
import DNS
import Forwarding
import Inet
import Mesh
import Policy
import Routing
import TestSupport
import Testing

@testable import Components
@testable import HostComponents
@testable import HostNetwork
@testable import PolicyComponents
@testable import Replication

@Suite struct SecondaryInterfaceFirewallTests {
  private struct Engine: IdleEngine {}

  final class Container: ContainerNetfilter {
    var addresses: [UnderlayAddress]?
    var bridges: [InterfaceIndex] = []
    var firewall = ContainerFirewall()
    var transactions: UInt64 = 0
    var hostEnds: [HostEnd] = []
    var log = PacketLog()
    var error: HostNetworkError?
    var lacksSocketMatch = false

    func generation() -> UInt64 { transactions }
    func add(_ addresses: Set<UnderlayAddress>, to set: ResolvedAddressSet) { transactions += 1 }
    func servers() -> [UnderlayAddress: Bool] { [:] }
    func packetLog(of installed: ContainerFirewall) -> PacketLog { log }

    func install(_ new: ContainerFirewall) throws(HostNetworkError) {
      if let error { throw error }
      if lacksSocketMatch, new.replies != nil { throw .noReply(call: "nft_socket") }
      (firewall, transactions, log) = (new, transactions + 1, PacketLog())
    }

    func accepts(from text: String) -> Bool {
      let source: UnderlayAddress = read(text)
      return !firewall.blockedSources.contains(source)
        && firewall.ingress.allSatisfy { rules in
          rules.first { $0.peers?.contains(source) ?? true }?.allows ?? true
        }
    }
  }

  final class HostTables: HostEndNetfilter {
    var firewall = HostEndFirewall()
    private var kept: HostEndFirewall?
    var error: HostNetworkError?
    var refusesLog = false
    var attemptCount = 0
    var unblockedPorts: Set<String>?
    var log = PacketLog()
    var attempts: Set<IsolatedPorts> = []

    func install(_ new: HostEndFirewall) throws(HostNetworkError) {
      attemptCount += 1
      if let error { throw error }
      if refusesLog, new.logsPassedPackets { throw .noReply(call: "nft_fib") }
      (firewall, kept) = (new, new)
    }

    func add(_ addresses: Set<UnderlayAddress>, to set: ResolvedAddressSet) {}
    func packetLog() -> PacketLog { log }
    func isolatedPorts() -> Set<IsolatedPorts> { attempts }
    func repair() { firewall = kept ?? firewall }
    func filteredNamespaces() -> [NamespaceReference] { firewall.filteredNamespaces }
    func runningBridgePorts() -> Set<String> { ["veth1"] }
    func blockBridgePorts(except running: Set<String>?) { unblockedPorts = running }
  }

  final class Fallback: DNSFallbackHost {
    var files = ["/etc/resolv.conf": "nameserver 192.0.2.53"]
    var table: DNSFallback?
    private var kept: DNSFallback?

    var clients: [String]? { table?.clients.map(\.address.description).sorted() }

    func resolverFile(at path: String) -> [UInt8]? { files[path].map { Array($0.utf8) } }
    func hasTable() -> Bool { table != nil }
    func install(_ new: DNSFallback?) { (table, kept) = (new, new) }
    func sendHeartbeat() {}
    func repair() { table = kept }
  }

  final class Machine: IdleHost, @unchecked Sendable {
    let tables = HostTables()
    let fallback = Fallback()
    var containers = (0..<8).map { _ in Container() }
    var ownAddress: IPv4Prefix = read("172.17.0.1/16")
    var attachments = AttachmentTable()
    lazy var part = SecondaryInterfaceFirewall(Dependencies(engine: Engine(), host: self))

    func addresses(of index: InterfaceIndex?) -> [IPv4Prefix] { [ownAddress] }

    func secondaryLinks(
      inNamespace id: Int32, excluding weft: [InterfaceIndex]
    ) -> SecondaryLinks {
      let container = containers[Int(id)]
      return SecondaryLinks(
        addresses: container.addresses, internalBridges: container.bridges,
        hostEnds: container.hostEnds)
    }

    func netfilter(in namespace: NamespaceReference) -> any ContainerNetfilter {
      containers[Int(namespace.inode)]
    }

    func routeReplies(through interfaces: [ContainerInterface], isOn: Bool) -> ReplyRoutes? {
      isOn ? ReplyRoutes(interfaces: interfaces.compactMap(\.peer?.index)) : nil
    }

    func hostEndNetfilter() -> any HostEndNetfilter { tables }
    func dnsFallback() -> any DNSFallbackHost { fallback }

    /// Docker has yet to create the namespace of container 7.
    func containerNamespace(at path: String) throws(HostNetworkError) -> UInt64 {
      guard !path.hasSuffix("7") else { throw .namespaceMissing(path: path) }
      return UInt64(path.suffix(1)) ?? 0
    }

    func pass(_ event: Event) {
      var outbox = EventOutbox()
      part.handle(event, at: MeshInstant(nanoseconds: 1), &outbox)
      part.reconcile(attachments)
    }

    /// Attaches a container at port `number`, with bridge addresses 172.17.0.number and
    /// fe80::number.
    @discardableResult
    func attach(
      _ number: UInt8, subnet: Int = 0, isBridged: Bool = true, isDocker: Bool = false,
      isAwaited: Bool = false, port: PortIndex? = nil
    ) throws -> Container {
      let link = try Link.hostEnd(of: 9, in: Int32(number))
      let record = AttachmentRecord(
        containerInterface: "ethwe", mac: MACAddress(bits: UInt64(number)),
        addresses: [read("10.40.\(subnet).\(number)/24")],
        namespaceInode: isAwaited ? 0 : UInt64(number),
        namespacePath: (isDocker ? "/run/weft/containers/00000000000" : "/run/netns/c")
          + "\(number)")
      let attachment = HostComponents.ContainerAttachment(
        ContainerInterface(hostEnd: link, record: record), at: port ?? PortIndex(UInt16(number)))
      let container = containers[Int(number)]
      if isBridged { container.addresses = [read("172.17.0.\(number)"), read("fe80::\(number)")] }
      attachments[attachment.port] = attachment
      pass(.attached(attachment.report))
      return container
    }

    func detach(_ number: UInt16) throws {
      let attachment = attachments[PortIndex(number)].take()
      pass(.detached(try #require(attachment).report, isWanted: true))
    }

    /// Restricts ingress of container 2 to one address range.
    func allow(_ first: String = "10.40.0.3", _ last: String = "10.40.0.3") {
      let (low, high): (IPv4Address, IPv4Address) = (read(first), read(last))
      let rules = [
        FilterRule("some", admits: true, peers: [low...high]), FilterRule("rest", admits: false),
      ]
      pass(.filters([PortIndex(2): PortFilter(ingress: rules)]))
    }
  }

  private let host = Machine()

  init() { host.pass(.configured(.plain)) }

  /// A host that serves DNS, with Docker's containers 2 and 3.
  private func dockerHost(inheriting table: DNSFallback? = nil) throws -> Machine {
    let host = Machine()
    host.fallback.table = table
    var options = ControlPlaneOptions.plain
    (options.names, options.hasFirewall) = (DNSOptions(), true)
    host.pass(.configured(options))
    for number in 2...3 {
      host.containers[number].hostEnds = [
        HostEnd(
          index: InterfaceIndex(rawValue: 1), name: "veth\(number)", bridge: "docker0",
          addresses: [read("172.17.0.\(number)")])
      ]
      try host.attach(UInt8(number), isDocker: true)
    }
    return host
  }

  @Test func anEgressRuleClosesTheDNSFallback() throws {
    let host = try dockerHost()
    host.allow()
    #expect(host.fallback.clients == ["172.17.0.2", "172.17.0.3"])
    host.pass(.filters([PortIndex(2): PortFilter(egress: [FilterRule("all", admits: false)])]))
    #expect(host.fallback.clients == ["172.17.0.3"])
    host.containers[3].hostEnds += host.containers[2].hostEnds
    host.pass(.containersChanged([.overflow]))
    #expect(host.fallback.clients == ["172.17.0.3"])
  }

  @Test func theDNSFallbackFollowsTheHostsServers() throws {
    let host = try dockerHost()
    func upstream(_ servers: String) -> DNSFallback.Upstream? {
      host.fallback.files["/etc/resolv.conf"] = "nameserver \(servers)"
      for _ in 0..<5 { host.pass(.second) }
      return host.fallback.table?.upstream
    }
    host.fallback.files["/run/systemd/resolve/resolv.conf"] = "nameserver 192.0.2.2"
    #expect(upstream("169.254.87.53 2001:db8::1 192.0.2.1") == .routed(read("192.0.2.1")))
    #expect(upstream("127.0.0.53") == .lastResort(read("192.0.2.2")))
    #expect(upstream("127.0.0.1") == .loopback(read("127.0.0.1"), host: read("172.17.0.1")))
    #expect(upstream("2001:db8::1") == nil)
    host.part.setDockerServers([read("169.254.87.53"), read("192.0.2.3")])
    #expect(upstream("192.0.2.1") == .routed(read("192.0.2.3")))
  }

  @Test func theDNSFallbackIsRepairedAndStaysOnlyForContainers() throws {
    let host = try dockerHost()
    host.fallback.table = nil
    for _ in 0..<5 { host.pass(.second) }
    host.part.stop(keepsAttachments: true)
    #expect(host.fallback.clients?.count == 2)
    try host.detach(2)
    try host.detach(3)
    #expect(host.fallback.clients == [])
    for _ in 0..<65 { host.pass(.second) }
    #expect(host.fallback.table == nil)
  }

  @Test(arguments: ["fails", "learns names", "waits"])
  func theInheritedDNSFallbackStaysUntilNamesAreKnown(start: String) throws {
    let previous = try dockerHost()
    let names = ClusterNames(names: [try #require(DomainName("db"))])
    previous.part.setClusterNames(names)
    let inherited = try #require(previous.fallback.table)
    let host = try dockerHost(inheriting: inherited)
    host.allow()
    for _ in 0..<9 { host.pass(.second) }
    #expect(host.fallback.table == inherited)
    switch start {
    case "fails": host.part.stop(keepsAttachments: true)
    case "learns names": host.part.setClusterNames(names)
    default: host.pass(.second)
    }
    #expect(host.fallback.clients?.count == (start == "fails" ? inherited.clients.count : 2))
    #expect((host.fallback.table?.filter == inherited.filter) == (start != "waits"))
  }

  @Test func aKernelThatRefusesReplyRoutesStillFilters() throws {
    let (server, _) = (try host.attach(2), try host.attach(3))
    server.lacksSocketMatch = true
    var view = ClusterView()
    view.own.gateway = MACAddress(bits: 9)
    host.part.apply(view)
    #expect(host.part.reconcile(host.attachments) == nil)
    host.part.addForwardedPorts([PortIndex(2), PortIndex(3)])
    #expect(host.part.reconcile(host.attachments)?.map(\.key) == [PortIndex(3)])
    host.allow()
    for _ in 0..<3 { host.pass(.second) }
    #expect(!server.accepts(from: "172.17.0.4"))
    #expect(host.part.problems.map { $0.message.hasPrefix("10.40.0.2 will see a host") } == [true])
    host.part.apply(ClusterView())
    #expect(host.part.reconcile(host.attachments) == [:])
  }

  @Test func aBridgeAddressCountsAsItsContainersOverlayAddress() throws {
    let (server, friend) = (try host.attach(2), try host.attach(3))
    try host.attach(4)
    host.allow()
    #expect(friend.firewall.isEmpty)
    #expect(server.firewall.exemptInterfaces == [InterfaceIndex(rawValue: 9)])
    for source in ["172.17.0.1", "172.17.0.3", "fe80::3"] { #expect(server.accepts(from: source)) }
    for source in ["172.17.0.4", "fe80::4", "172.17.0.9"] { #expect(!server.accepts(from: source)) }
    try host.detach(3)
    #expect(!server.accepts(from: "172.17.0.3"))
    host.allow("11.0.0.0", "255.255.255.255")
    #expect(server.accepts(from: "172.17.0.3") && server.accepts(from: "172.17.0.5"))
    #expect(!server.accepts(from: "172.17.0.4"))
  }

  @Test func newBridgePortsAreBlockedUntilARestrictedContainerHasItsTable() throws {
    try host.attach(7, isDocker: true, isAwaited: true)
    #expect(host.tables.unblockedPorts == nil)
    host.pass(.filters([PortIndex(7): PortFilter(egress: [FilterRule("none", admits: false)])]))
    #expect(host.tables.unblockedPorts == ["veth1"])
    let container = try host.attach(7, isDocker: true)
    #expect(host.tables.unblockedPorts == nil && !container.firewall.isEmpty)
  }

  @Test func isolationBlocksOnlyContainersOfOtherSubnets() throws {
    let (isolated, exempt) = (try host.attach(2), try host.attach(3))
    let other = try host.attach(4, subnet: 1)
    var rules = IsolationRules()
    rules.ports[PortIndex(2)] = .init(mac: MACAddress(bits: 2), addresses: [read("10.40.0.2/24")])
    host.pass(.isolation(rules))
    other.addresses?.append(read("172.17.0.1"))
    host.pass(.second)
    let blocked: [UnderlayAddress] = [read("172.17.0.4"), read("fe80::4"), read("10.40.1.4")]
    #expect(isolated.firewall.blockedSources == .init(blocked))
    #expect(exempt.firewall.isEmpty)
    try host.detach(4)
    #expect(isolated.firewall.isEmpty)
  }

  @Test func anUnfilteredContainerIsLeftAloneUntilItNeedsATable() throws {
    var rules = IsolationRules()
    rules.ports[PortIndex(2)] = .init(mac: MACAddress(bits: 2), addresses: [read("10.40.0.2/24")])
    host.pass(.isolation(rules))
    let first = try host.attach(2)
    first.bridges = [InterfaceIndex(rawValue: 5)]
    host.pass(.containersChanged([.overflow]))
    try host.attach(3)
    #expect(first.transactions == 1 && host.part.multihomedContainers.count == 2)
    host.part.setInterceptedNames([PortIndex(2): ["db"]])
    host.pass(.second)
    #expect(first.firewall.dns != nil && first.firewall.exemptInterfaces.count == 2)
    host.part.setInterceptedNames([:])
    for _ in 0..<3 { host.pass(.second) }
    #expect(first.firewall.isEmpty)
    try host.attach(4, subnet: 1)
    #expect(!first.accepts(from: "172.17.0.4"))
  }

  @Test func aLabelOpensOneBridgeBetweenItsContainerAndTheOthers() throws {
    var rules = IsolationRules()
    for number in 2...4 {
      let bridges: [(String, String)] = [("docker0", "172.17"), ("br-1", "172.18")]
      host.containers[number].hostEnds = bridges.map {
        HostEnd(
          index: InterfaceIndex(rawValue: 20), name: "\($0)-\(number)", bridge: $0,
          addresses: [read("\($1).0.\(number)")])
      }
      host.containers[number].addresses = host.containers[number].hostEnds.flatMap(\.addresses)
      try host.attach(UInt8(number), subnet: number, isBridged: false)
      rules.ports[PortIndex(UInt16(number))] = .init(
        mac: MACAddress(bits: UInt64(number)), addresses: [read("10.40.\(number).\(number)/24")])
    }
    host.pass(.isolation(rules))
    let (proxy, app) = (host.containers[2], host.containers[3])
    host.part.nameBridges(["br-1": "shared"])
    host.tables.attempts = [.init(client: "br-1-2", server: "br-1-3")]
    #expect(!app.accepts(from: "172.18.0.2"))
    #expect(host.part.isolatedAttempts.map(\.network) == ["shared"])

    var view = ClusterView()
    view.ports[PortIndex(2)] = ContainerRecord(
      mac: MACAddress(bits: 2), addresses: [], names: [], labels: [:],
      declaration: ContainerDeclaration(name: "proxy", labels: ["weft.bridges": "br-1"], image: [:])
    )
    host.part.apply(view)
    host.pass(.second)
    #expect(app.accepts(from: "172.18.0.2") && proxy.accepts(from: "172.18.0.3"))
    for source in ["172.17.0.2", "10.40.2.2", "172.18.0.4"] { #expect(!app.accepts(from: source)) }
    #expect(app.firewall.openPorts == ["br-1-2"] && host.part.isolatedAttempts.isEmpty)
  }

  private func packet(
    _ source: String, _ destination: String, _ port: UInt16,
    _ outcome: LoggedPacket.Outcome = .refused
  ) -> LoggedPacket {
    var packet = LoggedPacket(
      from: read(source), to: read(destination), transport: 6, ports: .init(destination: port))
    packet.outcome = outcome
    return packet
  }

  private func taken() -> [String] {
    host.part.takeConnections().connections.map {
      "\($0.client.address) \($0.server.address) \($0.server.port)"
    }.sorted()
  }

  @Test func whatPassesIsLoggedOnlyWhileFlowsAreRecorded() throws {
    let container = try host.attach(2)
    #expect(container.firewall.isEmpty && taken().isEmpty)
    host.pass(.second)
    #expect(container.firewall.logsPassedPackets && host.tables.firewall.logsPassedPackets)
    let passed = [
      packet("172.17.0.2", "198.51.100.1", 80, .opened),
      packet("172.17.0.2", "198.51.100.1", 80, .answered),
      packet("192.0.2.9", "172.17.0.2", 80, .answered),
      packet("172.17.0.2", "198.51.100.2", 81, .opened),
      // No policy refuses the host, or a query to the host.
      packet("172.17.0.1", "172.17.0.2", 80, .answered),
      packet("172.17.0.2", "172.17.0.1", 53, .answered),
    ]
    for one in passed { container.log.ages[one] = .zero }
    host.tables.log.ages[passed[2]] = .zero
    #expect(taken() == ["10.40.0.2 198.51.100.1 80", "192.0.2.9 10.40.0.2 80"])
    #expect(taken() == ["10.40.0.2 198.51.100.2 81"], "the server had time to answer")
    #expect(taken().isEmpty)
    container.log.isOverflowing = true
    container.log.ages[packet("192.0.2.8", "172.17.0.2", 80, .answered)] = .zero
    #expect(host.part.takeConnections().lostCount == 1)
    for _ in 0..<3 { host.pass(.second) }
    #expect(container.firewall.isEmpty && host.tables.firewall.isEmpty)
  }

  @Test func aRecordingIsNoProblemOnAHostWithoutNftables() throws {
    host.tables.error = .noReply(call: "nftables")
    try host.attach(2)
    _ = taken()
    for _ in 0..<5 {
      host.pass(.second)
      #expect(host.part.problems.isEmpty)
    }
  }

  @Test func aHostThatRefusesTheLogStillFilters() throws {
    host.tables.refusesLog = true
    try host.attach(2)
    _ = taken()
    host.allow()
    #expect(host.tables.firewall.containers.first?.firewall.hasPolicy == true)
    #expect(host.part.problems.isEmpty)
  }

  @Test func eachRefusalIsReportedOnceWithOverlayAddresses() throws {
    let container = try host.attach(2)
    try host.attach(4)
    let binding = RuntimePortBinding(
      hostAddress: .any, hostPort: 8080, containerPort: 80, transport: 6)
    host.part.setBindings([binding], at: PortIndex(2))
    host.allow()
    container.log.ages = [
      packet("172.17.0.2", "198.51.100.1", 8080): .zero,
      packet("172.17.0.2", "224.0.0.1", 1): .zero,
    ]
    host.tables.log.ages = [
      packet("172.17.0.4", "172.17.0.2", 22): .zero, packet("192.0.2.9", "192.0.2.1", 8080): .zero,
    ]
    #expect(
      taken() == [
        "10.40.0.2 198.51.100.1 8080", "10.40.0.4 10.40.0.2 22", "192.0.2.9 10.40.0.2 80",
      ])
    #expect(taken().isEmpty)
    container.log.ages[packet("172.17.0.2", "198.51.100.2", 1)] = .zero
    host.allow("10.40.0.4", "10.40.0.4")
    #expect(taken() == ["10.40.0.2 198.51.100.2 1"], "a table is read before it is replaced")
  }

  @Test func theTableComesWithASecondInterfaceAndGoesOnDetach() throws {
    let server = try host.attach(2, isBridged: false)
    host.allow()
    #expect(server.transactions == 0)
    server.addresses = []
    host.pass(.containersChanged([.changed(InterfaceIndex(rawValue: 5), namespace: 2)]))
    host.pass(.second)
    #expect(!server.firewall.isEmpty && server.transactions == 1)
    try server.install(ContainerFirewall())
    host.pass(.second)
    #expect(!server.firewall.isEmpty, "a deleted table is restored")
    try host.detach(2)
    #expect(server.firewall.isEmpty)
  }

  @Test func aVLANInterfaceIsExemptWhileItIsAttached() throws {
    let server = try host.attach(2)
    host.allow()
    let record = AttachmentRecord(
      containerInterface: "eth1", mac: MACAddress(bits: 7), addresses: [], namespaceInode: 2,
      namespacePath: "/run/netns/c2", vlan: VLAN(100, on: "eth0"))
    let interface = ContainerInterface(hostEnd: try Link.hostEnd(of: 11, in: 2), record: record)
    host.attachments[PortIndex(7)] = HostComponents.ContainerAttachment(interface, at: PortIndex(7))
    host.part.vlanAttachmentChanged()
    host.part.reconcile(host.attachments)
    #expect(server.firewall.exemptInterfaces.map(\.rawValue) == [9, 11])
    #expect(!server.accepts(from: "172.17.0.4"))
    host.attachments[PortIndex(7)] = nil
    host.pass(.attachedContainer(PortIndex(7), nil))
    #expect(server.firewall.exemptInterfaces.map(\.rawValue) == [9])
  }

  @Test func anInternalBridgeIsExemptAndNeedsNoTable() throws {
    let pod = try host.attach(2, isBridged: false)
    host.allow()
    let bridge = InterfaceIndex(rawValue: 5)
    let change = Event.containersChanged([.changed(bridge, namespace: 2)])
    pod.bridges = [bridge]
    host.pass(change)
    #expect(pod.transactions == 0)
    pod.addresses = []
    host.pass(change)
    #expect(pod.firewall.exemptInterfaces.map(\.rawValue) == [9, 5])
    pod.bridges = []
    host.pass(change)
    #expect(pod.firewall.exemptInterfaces.map(\.rawValue) == [9])
  }

  @Test func aRestartKeepsTablesUntilPoliciesAreKnown() throws {
    let restarted = Machine()
    restarted.containers[2].firewall.ingress = [[.init(allows: false)]]
    let server = try restarted.attach(2)
    #expect(!server.firewall.isEmpty)
    restarted.pass(.configured(.plain))
    #expect(server.firewall.isEmpty)
  }

  @Test func aRestartRemovesTheTableOfAContainerThatLeftMeanwhile() throws {
    let server = try host.attach(2)
    host.allow()
    #expect(!server.firewall.isEmpty && !host.tables.firewall.isEmpty)
    host.attachments = AttachmentTable()
    host.part = SecondaryInterfaceFirewall(Dependencies(engine: Engine(), host: host))
    host.pass(.configured(.plain))
    #expect(server.firewall.isEmpty && host.tables.firewall.isEmpty)
  }

  @Test func aContainerHasItsTableBeforeDockerMovesTheInterface() throws {
    host.allow()
    let server = try host.attach(2, isDocker: true, isAwaited: true)
    #expect(!server.accepts(from: "172.17.0.9"))
    try host.detach(2)
    #expect(server.firewall.isEmpty)
  }

  @Test(arguments: [true, false])
  func theHostIsTrustedOncePublishedPortsAreKnown(doesDockerAnswer: Bool) throws {
    host.allow()
    let server = try host.attach(2, isDocker: true)
    #expect(!server.accepts(from: "172.17.0.1"))
    if doesDockerAnswer { host.part.setBindings([], at: PortIndex(2)) }
    for _ in 0...(doesDockerAnswer ? 0 : 10) { host.pass(.second) }
    #expect(server.accepts(from: "172.17.0.1"))

    host.part = SecondaryInterfaceFirewall(Dependencies(engine: Engine(), host: host))
    host.allow()
    host.pass(.configured(.plain))
    #expect(server.accepts(from: "172.17.0.1") && host.tables.firewall.keepsPublishedPorts)
  }

  @Test func theHostsTablesAreRetriedAndRestored() throws {
    host.tables.error = .noReply(call: "nftables")
    try host.attach(2)
    #expect(host.part.problems.isEmpty)
    host.allow()
    #expect(host.part.problems.first?.message.contains("host's bridges") == true)
    host.tables.error = nil
    for _ in 0..<2 {
      host.pass(.second)
      #expect(host.part.problems.isEmpty && !host.tables.firewall.isEmpty)
      host.tables.firewall = HostEndFirewall()
    }
  }

  @Test func aKernelWithoutTheHostsTablesIsRetriedLessOften() throws {
    host.tables.error = .noReply(call: "nftables")
    try host.attach(2)
    host.allow()
    host.tables.attemptCount = 0
    for _ in 0..<64 { host.pass(.second) }
    #expect(host.tables.attemptCount == 8)
    host.tables.error = nil
    for _ in 0..<16 { host.pass(.second) }
    #expect(host.part.problems.isEmpty && !host.tables.firewall.isEmpty)
  }

  @Test func aFailureIsAProblemUntilARetrySucceeds() throws {
    host.containers[2].error = .noReply(call: "nftables")
    let server = try host.attach(2)
    host.pass(.second)
    #expect(host.part.problems.isEmpty, "nothing restricts the container")
    host.allow()
    host.pass(.second)
    #expect(host.part.problems.first?.message.contains("10.40.0.2: nftables") == true)
    server.error = nil
    host.pass(.second)
    #expect(host.part.problems.isEmpty && !server.firewall.isEmpty)
    host.part.stop(keepsAttachments: false)
    #expect(server.firewall.isEmpty)
  }
}
