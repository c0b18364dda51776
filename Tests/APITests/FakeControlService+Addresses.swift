// SPDX-License-Identifier: Apache-2.0

import APICore
import DNSAPI
import HostAPI
import IPAMAPI
import Inet

/// Fake IPAM that allocates locally from the whole range.
extension FakeControlService {
  func allocation() async -> AllocationReport? { allocationReport }

  func addresses(of holder: String) -> [IPv4Prefix] { addresses[holder] ?? [] }

  func hostAttachment() -> AttachmentReport? {
    AttachmentReport(
      hostInterface: "weft0-sw", interface: "weft0", netns: AttachmentReport.host,
      mac: MACAddress(bits: 0x02_00_00_00_00_01), addresses: addresses(of: AddressOwnerReport.host),
      state: .attached)
  }

  func holders() async -> [AddressOwnerReport] {
    addresses.sorted { $0.key < $1.key }.map {
      AddressOwnerReport(holder: $0.key, addresses: $0.value)
    }
  }

  func allocate(
    _ subnet: IPv4Prefix?, for holder: String
  ) async throws(ServiceError) -> IPv4Prefix {
    let report = try await wait()
    let subnet = subnet ?? report.defaultSubnet
    if let own = addresses[holder]?.first(where: { subnet.contains($0.address) }) { return own }
    let taken = Set(addresses.values.joined().map(\.address))
    let free = (subnet.network.bits + 1..<subnet.broadcast.bits).lazy.map(IPv4Address.init)
      .first { !taken.contains($0) }
    guard report.range.contains(subnet.network), let free,
      let prefix = IPv4Prefix(free, length: Int(subnet.length))
    else { throw ServiceError(.invalidRequest, "range \(subnet) out of bounds: \(report.range)") }
    addresses[holder == AddressOwnerReport.nameless ? "\(free)" : holder, default: []].append(
      prefix)
    return prefix
  }

  func claim(_ address: IPv4Prefix, for holder: String) async throws(ServiceError) {
    _ = try await wait()
    if let owner = addresses.first(where: { $0.value.contains(address) })?.key, owner != holder {
      throw ServiceError(.conflict, "address \(address.address) is already owned by \(owner)")
    }
    if addresses[holder]?.contains(address) != true { addresses[holder, default: []] += [address] }
  }

  func release(
    _ address: IPv4Address?, of holder: String
  ) async throws(ServiceError) -> [IPv4Prefix] {
    if let refusal { throw refusal }
    let released = (addresses[holder] ?? []).filter { address == nil || $0.address == address }
    addresses[holder]?.removeAll(where: released.contains)
    if addresses[holder]?.isEmpty == true { addresses[holder] = nil }
    return released
  }

  func prime() async throws(ServiceError) { _ = try await wait() }

  func takeOver(_ peer: String) async throws(ServiceError) -> RangeTakeoverReport {
    let report = try await wait()
    guard
      let share = report.shares.first(where: {
        $0.owner.nickname == peer || "\($0.owner.name)" == peer
      })
    else { throw ServiceError(.notFound, "nobody knows a host \(peer)") }
    return RangeTakeoverReport(peer: share.owner, count: share.count)
  }

  func leave(isForced: Bool) async throws(ServiceError) -> PeerReference? {
    try await wait().shares.dropFirst().first { $0.isReachable }?.owner
  }

  func expose(_ request: ExposeHostRequest) async throws(ServiceError) -> [IPv4Prefix] {
    let addresses = request.addresses
    if let hostname = request.hostname {
      nameRequests.append(DNSRecordRequest(hostname: hostname, container: AddressOwnerReport.host))
    }
    for argument in addresses.isEmpty ? [.defaultSubnet] : addresses {
      _ = try await grant(argument, to: AddressOwnerReport.host)
    }
    return self.addresses[AddressOwnerReport.host] ?? []
  }

  func hide(_ addresses: [IPv4Prefix]) async throws(ServiceError) -> [IPv4Prefix] {
    guard !addresses.isEmpty else { return try await release(nil, of: AddressOwnerReport.host) }
    var hidden: [IPv4Prefix] = []
    for address in addresses {
      hidden += try await release(address.address, of: AddressOwnerReport.host)
    }
    return hidden
  }

  func grant(
    _ argument: AddressArgument, to holder: String
  ) async throws(ServiceError) -> IPv4Prefix {
    switch argument {
    case .address(let address): return address
    case .subnet(let subnet): return try await allocate(subnet, for: holder)
    case .defaultSubnet: return try await allocate(nil, for: holder)
    }
  }

  /// Sleeps for `delay`; throws if the request is cancelled.
  private func wait() async throws(ServiceError) -> AllocationReport {
    waits += 1
    do {
      try await Task.sleep(for: delay)
    } catch {
      waitsGivenUp += 1
      throw ServiceError(.unavailable, "weftd is stopping")
    }
    if let refusal { throw refusal }
    guard let allocationReport, allocationReport.phase != .off else {
      throw ServiceError(.notFound, "there are no addresses")
    }
    return allocationReport
  }
}
