// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Components
internal import Config
internal import HostNetwork
internal import Inet
internal import Logging
package import Mesh
package import MeshAPI
internal import Routing
internal import Wire

/// Manages the statically configured VTEPs and the underlay path to each.
package final class VTEPController: Component {
  private struct ConfiguredVTEP {
    var options: Configuration.VTEP
    var underlayPath: UnderlayPath
  }

  private let logger: Logger
  private var endpoints: [ConfiguredVTEP] = []
  private var copiesDSCP: Bool = false

  package init(_ dependencies: Dependencies) { logger = dependencies.logger }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .configured(let options):
      track(options.config.vteps, &outbox)
      guard options.config.underlay.copiesDSCP != copiesDSCP else { break }
      copiesDSCP = options.config.underlay.copiesDSCP
      emitRoutes(&outbox)
    case .underlayPaths(let underlayPaths): track(underlayPaths, &outbox)
    default: break
    }
  }

  private func track(
    _ wanted: [Configuration.VTEP], _ outbox: inout EventOutbox
  ) {
    guard wanted != endpoints.map(\.options) else { return }
    let before = Dictionary(endpoints.map { ($0.options.name, $0.underlayPath) }) { first, _ in
      first
    }
    let staying = Set(wanted.map(\.name))
    for endpoint in endpoints where !staying.contains(endpoint.options.name) {
      logger.info("endpoint removed", metadata: endpoint.options.metadata)
    }
    endpoints = wanted.map {
      ConfiguredVTEP(
        options: $0, underlayPath: before[$0.name] ?? .none(because: "not resolved yet"))
    }
    outbox.send(.underlay(.reach(Set(wanted.map(\.address)), for: .endpoint)))
    emitRoutes(&outbox)
  }

  private func track(_ underlayPaths: [UnderlayAddress: UnderlayPath], _ outbox: inout EventOutbox)
  {
    var isNew = false
    for position in endpoints.indices {
      let before = endpoints[position].underlayPath
      guard let underlayPath = underlayPaths[endpoints[position].options.address],
        underlayPath != before
      else { continue }
      endpoints[position].underlayPath = underlayPath
      isNew = true
      if underlayPath.reason != before.reason || underlayPath.isOpen != before.isOpen {
        log(endpoints[position])
      }
    }
    if isNew { emitRoutes(&outbox) }
  }

  private func emitRoutes(_ outbox: inout EventOutbox) {
    let routes = endpoints.map { endpoint in
      let options = endpoint.options
      var path = endpoint.underlayPath.path(
        to: UnderlaySocketAddress(options.address, port: options.port), network: options.network)
      path?.copiedClass = TrafficClass.CopiedBits(ecn: true, dscp: copiesDSCP)
      return StaticVTEPRoute(name: options.name, path: path)
    }
    outbox.send(.tables(.endpoints(routes)))
  }

  private func log(_ endpoint: ConfiguredVTEP) {
    var metadata = endpoint.options.metadata
    metadata["state"] = "\(endpoint.underlayPath.isOpen ? "resolved" : "unresolved")"
    metadata["reason"] = "\(endpoint.underlayPath.reason)"
    logger.info("endpoint", metadata: metadata)
  }
}

// MARK: - Reports

extension VTEPController {
  package var isEmpty: Bool { endpoints.isEmpty }

  package var problems: [Problem] {
    Problem.present([
      .vnisJoined: Configuration.VTEP.joinedNetworksWarning(endpoints.map(\.options))
    ])
  }

  /// Returns the status of each VTEP. `underlay` is the interface name for direct paths.
  package func reports(underlay: String) -> [VTEPReport] {
    endpoints.map { endpoint in
      let options = endpoint.options
      var report = VTEPReport(
        address: options.address, vni: options.network.bits, port: options.port,
        state: endpoint.underlayPath.isOpen ? .resolved : .unresolved,
        reason: endpoint.underlayPath.reason)
      switch endpoint.underlayPath {
      case .direct(let hop):
        report.nextHopMAC = hop.destinationMAC
        report.sourceAddress = hop.sourceAddress
        report.outInterface = underlay
      case .kernel(let route, _):
        report.sourceAddress = route.sourceAddress
        report.outInterface = route.interface
      case .none: break
      }
      return report
    }
  }

  package func port(of name: StaticVTEPRoute.Name) -> UInt16? {
    endpoints.first { $0.options.name == name }?.options.port
  }
}

extension Configuration.VTEP {
  fileprivate var name: StaticVTEPRoute.Name {
    StaticVTEPRoute.Name(address: address, network: network)
  }

  fileprivate var metadata: Logger.Metadata {
    ["address": "\(address)", "vni": "\(network)", "port": "\(port)"]
  }
}

extension UnderlayPath {
  /// Why the direct path is not used; empty if it is.
  var reason: String {
    switch self {
    case .none(let reason): reason
    case .kernel(_, let reason): "through the kernel's sockets: \(reason)"
    case .direct: ""
    }
  }

  /// Builds the overlay-independent part of a data plane path. Returns nil if the host is
  /// unreachable.
  ///
  /// `local` overrides the route's source address unless it is 0.0.0.0. `innerLengthMax` is the
  /// longest inner frame that the remote end accepts, in bytes.
  func path(
    to remote: UnderlaySocketAddress, from local: UnderlayAddress = UnderlayAddress.any,
    network: VirtualNetwork, innerLengthMax: Int = .max
  ) -> TunnelEndpointPath? {
    let macs: (source: MACAddress, destination: MACAddress)
    let source: UnderlayAddress
    let mtu: Int
    switch self {
    case .direct(let hop):
      (macs, source, mtu) = ((hop.sourceMAC, hop.destinationMAC), hop.sourceAddress, hop.mtu)
    case .kernel(let route, _):
      (macs, source, mtu) = ((.zero, .zero), route.sourceAddress, route.mtu)
    case .none: return nil
    }
    var path = TunnelEndpointPath(
      sourceMAC: macs.source, destinationMAC: macs.destination,
      source: local.isAny ? source : local, destination: remote.address,
      destinationPort: remote.port, network: network,
      innerLengthMax: min(
        innerLengthMax, mtu - remote.address.extraHeaderLength - UnderlayPath.headerLength))
    if case .direct = self { path.underlayPort = .underlay } else { path.underlayPort = .sockets }
    return path
  }

  /// The total length of the outer IPv4, UDP and VXLAN headers.
  private static let headerLength = 36
}
