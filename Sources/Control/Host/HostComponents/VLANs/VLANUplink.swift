// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Forwarding
internal import HostAPI
internal import HostNetwork
internal import Inet
internal import Logging

/// One VLAN's members and its data plane port on the parent interface, which may come and go.
struct VLANUplink {
  let port: PortIndex
  /// Each container's MAC address. Self-assigned ones may be duplicates.
  private(set) var claims: [PortIndex: MACAddress] = [:]
  /// The port that receives the traffic for each MAC address.
  private(set) var members: [MACAddress: PortIndex] = [:]
  /// The current status message, if any.
  private(set) var problem: String?
  private let vlan: VLAN
  private let dependencies: Dependencies
  /// The parent's state when the port was opened. Nil while it is closed.
  private var served: (link: Link, reception: VLANReceiveFilter)?

  init(_ vlan: VLAN, at port: PortIndex, _ dependencies: Dependencies) {
    self.vlan = vlan
    self.port = port
    self.dependencies = dependencies
  }

  var isOpen: Bool { served != nil }

  /// The containers whose MAC address is taken by another, sorted by port.
  var waiting: [(key: PortIndex, value: MACAddress)] {
    claims.filter { members[$1] != $0 }.sorted { $0.key.number < $1.key.number }
  }

  /// Returns a VLAN's parent link. Throws if it is missing or unsuitable.
  static func parent(of vlan: VLAN, _ dependencies: Dependencies) throws(ControlPlaneError) -> Link
  {
    func refusal(_ text: String) -> ControlPlaneError {
      .request(
        RequestValidationError(text, field: "parent", accepted: AttachRequest.accepted("parent")))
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

  /// Sets a member's MAC address, or removes the member if nil. Removing the last closes the
  /// uplink.
  ///
  /// A member with a duplicate address gets no traffic until the address is free.
  mutating func set(_ mac: MACAddress?, at member: PortIndex) {
    guard claims[member] != mac else { return }
    claims[member] = mac
    members = members.filter { $1 != member }
    for (port, mac) in waiting where members[mac] == nil { members[mac] = port }
    if members.isEmpty { close() } else { reconcile() }
  }

  /// Whether an event may affect the parent or the helper interface that registers the VLAN tag.
  func isConcerned(by event: NetworkEvent) -> Bool {
    switch event {
    case .linkChanged(let link): link.isNamed(vlan.parent) || link.index == served?.link.index
    case .linkRemoved, .overflow: true
    case .addressChanged, .neighbourChanged, .routeChanged, .ruleChanged, .filterChanged,
      .ipv6Changed:
      false
    }
  }

  /// Opens, reopens or closes the port to match the parent's current state.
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

  /// Opens the port and updates the receive filter. Returns a status message for any problem.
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

  /// Closes the port. Frames still forwarded to it are dropped and counted.
  mutating func close() {
    if served != nil { dependencies.closePort(port) }
    served = nil
  }
}
