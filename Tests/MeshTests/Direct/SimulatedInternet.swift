// SPDX-License-Identifier: Apache-2.0

import Inet
import Mesh
import TestSupport

/// A router with the UDP behaviour of RFC 4787.
struct SimulatedNAT {
  enum Kind: CaseIterable {
    /// Linux: preserves ports, unless an unsolicited datagram has occupied the mapping.
    case masquerade
    /// One translated port for all destinations, filtered by address and port.
    case portRestricted
    case addressRestricted
    case random
  }

  private struct Flow: Hashable {
    let port: UInt16
    let remote: UnderlaySocketAddress
  }

  private static let timeout: Duration = .seconds(20)

  let kind: Kind
  var address: UnderlayAddress
  /// The routers between the hosts and this one.
  var depth: UInt8 = 0
  /// An unsolicited flow has no inside address.
  private var flows: [Flow: (inside: UnderlaySocketAddress?, until: MeshInstant)] = [:]
  private var ports: [[UnderlaySocketAddress]: UInt16] = [:]
  private var newest: [UnderlaySocketAddress: Flow] = [:]

  init(_ kind: Kind, site: UInt8) {
    (self.kind, address) = (kind, UnderlayAddress(bits: 0xC633_6400 + UInt32(site)))
  }

  mutating func forget() { (flows, ports, newest) = ([:], [:], [:]) }

  private func isAlive(_ flow: Flow, _ now: MeshInstant) -> Bool { flows[flow]?.until ?? now > now }

  mutating func translate(
    _ inside: UnderlaySocketAddress, to remote: UnderlaySocketAddress, now: MeshInstant,
    random: inout SeededGenerator
  ) -> UnderlaySocketAddress {
    var flow = Flow(port: ports[[inside, remote]] ?? 0, remote: remote)
    if !isAlive(flow, now) || flows[flow]?.inside != inside {
      let earlier: Flow? = newest[inside].flatMap {
        kind != .masquerade || isAlive($0, now) ? $0 : nil
      }
      var port: UInt16? = kind == .random ? nil : earlier?.port
      if kind == .masquerade { port = port ?? inside.port }
      repeat {
        flow = Flow(port: port.take() ?? .random(in: 1024 ... .max, using: &random), remote: remote)
      } while isAlive(flow, now)
      (ports[[inside, remote]], newest[inside]) = (flow.port, flow)
    }
    flows[flow] = (inside, now.advanced(by: Self.timeout))
    return UnderlaySocketAddress(address, port: flow.port)
  }

  mutating func admit(
    from remote: UnderlaySocketAddress, to port: UInt16, now: MeshInstant
  ) -> UnderlaySocketAddress? {
    let flow = Flow(port: port, remote: remote)
    if isAlive(flow, now), let inside = flows[flow]?.inside { return inside }
    guard kind != .addressRestricted else {
      let open = flows.filter { $0.key.port == port && $0.value.until > now }
      return open.first { $0.key.remote.address == remote.address }?.value.inside
    }
    if kind != .portRestricted { flows[flow] = (nil, now.advanced(by: Self.timeout)) }
    return nil
  }
}

/// Sites behind NATs, two routers apart. A host without a site is public.
struct SimulatedInternet {
  var nats: [UInt8: SimulatedNAT] = [:]
  var siteOfHost: [UInt8: UInt8] = [:]
  /// The pairs of hosts, lowest first, that a private network joins across sites.
  var privateWays: Set<[UInt8]> = []
  /// The MTU between two sites.
  var mtu: Int = 1500
  var random = SeededGenerator(seed: testSeed())
  /// The bytes that each host has sent, with all headers.
  var sentBytes: [UInt8: Int] = [:]

  func outsideAddress(of host: UInt8) -> UnderlayAddress? {
    siteOfHost[host].flatMap { nats[$0]?.address }
  }

  /// Returns the addresses with which a datagram arrives, or nil if it is lost.
  mutating func carry(
    _ probe: OverlayProbe, from host: UInt8, to remote: UnderlaySocketAddress, now: MeshInstant
  ) -> (source: UnderlaySocketAddress, destination: UnderlaySocketAddress)? {
    let length: Int = probe.packetLength(isEncrypted: true)
    sentBytes[host, default: 0] += length + 14
    var source = MachineNetwork.address(host, port: probe.route?.localPort ?? 6783)
    if let lane = probe.lane { source.port = 62_223 + UInt16(lane) }
    let target: UInt8? = nats.first { $0.value.address == remote.address }?.key
    let receiver = UInt8(truncatingIfNeeded: remote.address.digest)
    if target == nil, let site = siteOfHost[receiver] {
      let isJoined = site == siteOfHost[host] || privateWays.contains([host, receiver].sorted())
      return isJoined ? (source, remote) : nil
    }
    let timeToLive: UInt8 = probe.timeToLive ?? 64
    var hops: UInt8 = 2
    if let site = siteOfHost[host], let depth = nats[site]?.depth {
      guard timeToLive > depth + 1, site != target, target == nil || length <= mtu,
        let outside = nats[site]?.translate(source, to: remote, now: now, random: &random)
      else { return nil }
      (source, hops) = (outside, hops + depth + 1)
    }
    guard timeToLive > hops else { return nil }
    guard let target else { return (source, remote) }
    let inside = nats[target]?.admit(from: source, to: remote.port, now: now)
    return timeToLive > hops + 1 ? inside.map { (source, $0) } : nil
  }
}
