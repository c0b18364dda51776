// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import Forwarding
internal import HostNetwork
internal import Inet

/// How the flows of hosts that are reached through UDP sockets are spread over uplinks and workers.
struct SocketFlowPlan: Equatable {
  let lanePorts: LanePortUse
  /// What a tc program takes before it reaches the sockets.
  private(set) var sources: Set<UplinkSource> = []

  /// `boundPorts` are the ports of the open sockets.
  init(_ paths: NextHopCache, _ settings: UnderlaySettings, boundPorts: [UInt16]) {
    let routed: [[Link]] = paths.uplinks.compactMap { host, links in
      if case .kernel? = paths.known[host] { links } else { nil }
    }
    let mayVary: Bool = !paths.ipsec.dependsOnSourcePort
    lanePorts = LanePortUse(
      meshPort: settings.meshPort ?? 0,
      sendsLanes: mayVary && settings.meshPort != nil && !routed.isEmpty,
      sendsVXLAN: mayVary && routed.contains { $0.count > 1 })
    guard settings.mode == .automatic else { return }
    let ports: [UInt16] = settings.udpPorts(besides: []).filter(boundPorts.contains)
    for (host, links) in paths.uplinks {
      let listen: UnderlayAddress = settings.listenAddress
      guard let own: UnderlayAddress = listen.isAny ? paths.known[host]?.source : listen,
        !paths.ipsec.checks(host, at: own)
      else { continue }
      for link in links where Self.isUplink(link, settings) {
        for port in ports {
          let local = UnderlaySocketAddress(own, port: port)
          sources.insert(UplinkSource(interface: link.index.rawValue, remote: host, local: local))
        }
      }
    }
  }

  /// `HostRules` must see what may come from containers.
  private static func isUplink(_ link: Link, _ settings: UnderlaySettings) -> Bool {
    link.isEthernet && !link.name.hasPrefix("weft")
      && (link.kind != "bridge" || link.isNamed(settings.interface))
  }
}
