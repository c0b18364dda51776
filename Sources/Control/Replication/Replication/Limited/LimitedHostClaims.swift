// SPDX-License-Identifier: Apache-2.0

import Components
import Forwarding
import Inet
import MeshAPI

/// What a limited host says about itself: the `records` part of its view. The field names are sent.
struct LimitedHostClaims: Codable, Equatable {
  private static let macCountMax: Int = 1024

  /// The addresses of weft0.
  private(set) var addresses: [IPv4Address]
  /// The containers' MAC addresses without the host's prefix. Docker lets no driver choose these.
  private(set) var macs: [MACAddress]

  init(of host: LimitedHost, in view: ClusterView) {
    addresses = view.own.addresses.filter(host.owns)
    macs = view.ports.values.filter { $0.addresses.contains(where: host.owns) }.map(\.mac)
      .filter { $0 != $0.withPrefix(host.macPrefix) }.sorted { $0.bits < $1.bits }
    truncate()
  }

  mutating func truncate() {
    addresses = Array(addresses.prefix(LimitRequest.networkCountMax))
    macs = Array(macs.prefix(Self.macCountMax))
  }
}

extension ClusterView {
  /// Returns the MAC addresses that only one limited host claims, and that no member uses.
  func uncontestedMACs(
    of peer: PeerName, among claims: [PeerName: LimitedHostClaims]
  )
    -> Set<MACAddress>
  {
    var macs: Set<MACAddress> = Set(claims[peer]?.macs ?? []).filter { mac in
      !mac.isMulticast && !limitedHosts.contains { mac == mac.withPrefix($0.macPrefix) }
    }
    guard !macs.isEmpty else { return macs }
    macs.subtract([.zero, FilterTables.frontendMAC])
    macs.subtract(ports.values.lazy.map(\.mac))
    macs.subtract(imports.records.compactMap(\.mac))
    for host in hostEntries {
      macs.subtract(host.hostRecord.members.lazy.map(\.mac))
      if let gateway: MACAddress = host.hostRecord.gateway { macs.remove(gateway) }
    }
    for (other, theirs) in claims where other != peer { macs.subtract(theirs.macs) }
    return macs
  }
}
