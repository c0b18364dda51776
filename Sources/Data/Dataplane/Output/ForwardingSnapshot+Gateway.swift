// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Tables

extension ForwardingSnapshot {
  /// Returns the peer that has the MAC table key `key`, if the frame is from a crashed host that
  /// the peer reaches through this host. The crashed host addresses such frames to this host.
  @inline(never)
  func gatewayClient(with key: UInt64, for ingress: Ingress) -> Location? {
    guard let record = record(of: ingress.origin), record.isUnattended,
      let sender = peer(ingress.network.source)
    else { return nil }
    let (stations, relays) = (stations, relays)
    let value: UInt64 = stations.probe(from: stations.home(of: key), for: key)
    guard value != PagedTableReader.missing else { return nil }
    let location: Location = MACTableEntry(value: value).location
    for place in sender.relayPlaces(of: relays.count)
    where Location(peer: EndpointIndex(relays[place])) == location {
      return location
    }
    return nil
  }
}
