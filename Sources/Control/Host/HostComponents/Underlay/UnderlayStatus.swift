// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
package import Forwarding
package import ForwardingAPI
internal import HostAPI
internal import HostNetwork
internal import Inet

/// Why the underlay port is not open.
struct UnderlayOpenFailure {
  /// The reason for falling back to kernel sockets, if they are used.
  var socketReason: String?
  /// The error to report in the status, if any.
  var problem: String?
}

/// The underlay's state at one moment, and what `weft status` says about it.
struct UnderlayStatus {
  let settings: UnderlaySettings
  /// The configured interface; nil if there is none, or if it is missing.
  let link: Link?
  /// Nil while the port is closed or changing.
  let port: PortStatus?
  let isChanging: Bool
  /// Whether a memif or DPDK underlay has no link.
  let lacksLink: Bool
  let failure: UnderlayOpenFailure
  let addresses: UnderlayAddresses
  let reception: UnderlayReception
  let mtu: OverlayMTU

  private var isServed: Bool { port != nil || failure.socketReason != nil }

  private var state: UnderlayReport.State {
    guard let link else { return settings.interface == nil ? .up : .missing }
    guard link.isUp, link.hasCarrier, !lacksLink else { return .down }
    return isServed ? .up : .closed
  }

  private var method: UnderlayReport.UnderlayIOMethod {
    guard failure.socketReason == nil else { return .socket }
    guard settings.tapped == nil else { return settings.mode == .dpdk ? .dpdk : .memif }
    return port?.mode == .segments ? .segments : .xdp
  }

  private var reason: String {
    guard let port else { return isChanging && !isServed ? "reopening" : "" }
    return reception.blocker ?? port.reason
  }

  var report: UnderlayReport {
    var report = UnderlayReport(
      interface: settings.interface, method: method, methodReason: failure.socketReason ?? "",
      mode: port.map { PortIOMode($0.mode) }, reason: reason, zeroCopy: port?.zeroCopy ?? false,
      mtu: UInt32(clamping: link?.mtu ?? 0), addresses: addresses.prefixes.compactMap(\.ipv4),
      vxlanPort: settings.vxlanPort, state: state)
    let ipv6: [UnderlayPrefix] = addresses.prefixes.filter(\.address.isIPv6)
    if !ipv6.isEmpty { report.ipv6Addresses = ipv6 }
    report.vlan = settings.tapped?.vlan
    if !addresses.routed.isEmpty { report.routedAddresses = addresses.routed }
    if case .dpdk(let device)? = settings.tapped?.port, let bond: DPDKBond = device.bond {
      report.bond = BondReport(mode: bond.mode.rawValue, members: port?.members.map(\.report) ?? [])
    }
    return report
  }

  /// `longestMTU` is the largest container MTU.
  func problems(longestMTU: Int, _ host: any HostNetworking) -> [Problem] {
    let own: [Problem] = Problem.present([
      .underlayUnusable: failure.problem, .underlayAddress: reception.addressProblem,
      .listenAddressMissing: settings.listenProblem(host),
      .underlayDown: lacksLink ? settings.tapped?.linkProblem : nil,
    ])
    let ofMembers: [Problem] = port?.members.compactMap(\.problem) ?? []
    return own + linkProblems(longestMTU: longestMTU, host) + ofMembers
  }

  private func linkProblems(longestMTU: Int, _ host: any HostNetworking) -> [Problem] {
    guard let link else { return [] }
    var condition = UnderlayLinkState(link, program: nil)
    if let index = link.masterIndex, let master = try? host.link(at: index) {
      condition.owner = MasterInterface(kind: master.kind, name: master.name)
    }
    return condition.problems(
      addresses: addresses.prefixes + addresses.routed.map { UnderlayPrefix($0, clamping: 128) },
      overlayMTU: max(mtu.value, longestMTU), isEncrypted: settings.isEncrypted,
      isIPv6: mtu.isForIPv6(settings))
  }
}

extension UnderlayLinkState {
  init(_ link: Link, program: UInt32?) {
    self.init(
      name: link.name, index: link.index.rawValue, mtu: link.mtu, program: program, isUp: link.isUp,
      hasCarrier: link.hasCarrier)
  }
}

extension PortIOMode {
  package init(_ mode: PortMode) {
    self =
      switch mode {
      case .native: .native
      case .generic: .generic
      case .sockets: .sockets
      case .segments: .segments
      case .memif: .memif
      case .dpdk: .dpdk
      }
  }
}
