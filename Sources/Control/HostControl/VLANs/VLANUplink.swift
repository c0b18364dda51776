// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import ControlTypes
internal import Forwarding
internal import HostNetwork
internal import Inet
internal import Logging
internal import Reports

/// One VLAN's containers, and its port at the parent, which may go and come.
struct VLANUplink {
  let port: PortIndex
  /// The address that each container has; two may have given themselves the same.
  private(set) var claims: [PortIndex: MACAddress] = [:]
  /// Who is served at each address.
  private(set) var members: [MACAddress: PortIndex] = [:]
  /// What is wrong, and what to do; nil if nothing is.
  private(set) var problem: String?
  private let vlan: VLAN
  private let dependencies: Dependencies
  /// The parent as it was when the port was opened; nil while that is closed.
  private var served: (link: Link, reception: VLANReceiveFilter)?

  init(_ vlan: VLAN, at port: PortIndex, _ dependencies: Dependencies) {
    self.vlan = vlan
    self.port = port
    self.dependencies = dependencies
  }

  var isOpen: Bool { served != nil }

  /// The claims that are not served, in the order of ports.
  var waiting: [(key: PortIndex, value: MACAddress)] {
    claims.filter { members[$1] != $0 }.sorted { $0.key.number < $1.key.number }
  }

  /// The interface of a VLAN; throws if there is none that can carry it.
  static func parent(of vlan: VLAN, _ dependencies: Dependencies) throws(ControlPlaneError) -> Link
  {
    func refusal(_ text: String) -> ControlPlaneError {
      .request(RequestError(text, field: "parent", accepted: AttachRequest.accepted("parent")))
    }
    let link: Link?
    do { link = try dependencies.host.link(named: vlan.parent) } catch { throw .host(error) }
    guard let link else { throw refusal("there is no interface \(vlan.parent)") }
    guard link.isEthernet else { throw refusal("\(link.name) is not Ethernet") }
    guard !link.name.hasPrefix("weft") else { throw refusal("\(link.name) is Weft's own") }
    if let index = link.masterIndex, let master = try? dependencies.host.link(at: index),
      master.kind != "vrf"
    {
      throw refusal("\(link.name) is a port of \(master.name), which has to be the parent")
    }
    return link
  }

  /// The container at a port has this address, or with nil is gone; the last one closes the port.
  ///
  /// If another one has that address, it is off the VLAN until that ends.
  mutating func set(_ mac: MACAddress?, at member: PortIndex) {
    guard claims[member] != mac else { return }
    claims[member] = mac
    members = members.filter { $1 != member }
    for (port, mac) in waiting where members[mac] == nil { members[mac] = port }
    if members.isEmpty { close() } else { reconcile() }
  }

  /// Whether news may be about the parent, or about the interface for which it takes the tag.
  func isConcerned(by event: NetworkEvent) -> Bool {
    switch event {
    case .linkChanged(let link): link.isNamed(vlan.parent) || link.index == served?.link.index
    case .linkRemoved, .overflow: true
    case .addressChanged, .neighbourChanged, .routeChanged, .ipv6Changed: false
    }
  }

  /// Compares the parent with what is served, and does what is missing.
  mutating func reconcile() {
    let before = problem
    do {
      problem = try serve(Self.parent(of: vlan, dependencies))
    } catch {
      close()
      problem = error.description
    }
    guard problem != before else { return }
    dependencies.logger.notice(
      "VLAN", metadata: ["uplink": "\(vlan)", "problem": "\(problem ?? "none any more")"])
  }

  /// Says what is wrong although the parent is there.
  private mutating func serve(_ link: Link) throws(ControlPlaneError) -> String? {
    let name = link.name
    if !link.isUp || link.index != served?.link.index || link.mtu != served?.link.mtu { close() }
    guard link.isUp else { return "\(name) is down; set it up: ip link set dev \(name) up" }
    if served == nil { try open(on: link) }
    do { try served?.reception.admit(Set(members.keys)) } catch { return error.description }
    do { try served?.reception.admitTag() } catch {
      return
        "\(name) filters VLAN tags, and this one cannot be added: \(error); load the module 8021q, "
        + "or run: ethtool -K \(name) rx-vlan-filter off"
    }
    guard link.hasCarrier else { return "\(name) has no carrier; check its cable or switch" }
    guard let program = link.program?.identifier,
      program == dependencies.engine.status(of: .underlay)?.programIdentifier,
      served?.reception.hidesTags == true
    else { return nil }
    return
      "\(name) strips VLAN tags before AF_XDP, so VXLAN on this VLAN may be mistaken for underlay "
      + "traffic; run: ethtool -K \(name) rxvlan off"
  }

  private mutating func open(on link: Link) throws(ControlPlaneError) {
    let reception: VLANReceiveFilter
    do { reception = try dependencies.host.receive(vlan: vlan.number, on: link) } catch {
      throw .host(error)
    }
    var request = PortRequest(
      port: port, kind: .station, interface: link.name, interfaceIndex: UInt32(link.index.rawValue),
      queues: QueueCounts(receive: 1, transmit: 1), frameLengthMax: link.mtu + 14)
    (request.vlanRole, request.tag, request.driver) = (.uplink, vlan.number, .afPacket)
    do { try dependencies.engine.openPort(request) } catch { throw .engine(error) }
    served = (link, reception)
  }

  /// What snapshots still send there is dropped and counted.
  mutating func close() {
    if served != nil { dependencies.closePort(port) }
    served = nil
  }
}
