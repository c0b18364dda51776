// SPDX-License-Identifier: Apache-2.0

import Components
import DNSAPI
import Inet

extension WeaveAPI {
  static let nameRoutes: [APIRoute<Self>] = [
    .negotiated(API.names, text: WeaveCompatibleRenderer.names) { api, _ in try await api.names() },
    .on(API.listRecords) { api, _ in
      let entries: [DNSEntryReport] = try await api.names(withRemoved: true).entries ?? []
      return try JSONCoding.compact(entries.map(WeaveDNSEntry.init))
    },
    .on(API.addRecord) { try await $0.add(path: $1.0, form: $1.1) },
    .on(API.removeAddressRecords) { api, input in
      let ((container, address), form) = input
      try await api.remove(of: container, address, form: form)
    },
    .on(API.removeContainerRecords) { try await $0.remove(of: $1.0, nil, form: $1.1) },
    .on(API.removeRecords) { try await $0.remove(of: "*", nil, form: $1.1) },
    .on(API.domain) { api, _ in try await api.overview().domain },
    .on(API.dnsAddress) { api, _ in try await api.overview().weaveListenAddress },
    .on(API.dnsAddressAndPort) { api, _ in
      let report: DNSStatusReport = try await api.overview()
      return "\(report.weaveListenAddress):\(report.port)"
    },
  ]

  private func names(withRemoved: Bool = false) async throws(ServiceError) -> DNSStatusReport {
    guard let report = await service.names(withRemoved: withRemoved) else {
      throw ServiceError(.notFound, ControlPlaneError.noNames.description, code: .featureDisabled)
    }
    return report
  }

  /// Returns the DNS status without the potentially large record list.
  private func overview() async throws(ServiceError) -> DNSStatusReport {
    if let report = await service.namesOverview() { report } else { try await names() }
  }

  /// Adds a DNS record. As in Weave Net, a name outside the domain is silently ignored.
  private func add(path: [String], form: FormParameters) async throws {
    let domain: String = try await overview().domain.lowercased()
    let address: IPv4Address = try URLPathAddressParser.address(path[1])
    let hostname: String = form.values(of: "fqdn").last ?? ""
    let full: String = hostname.hasSuffix(".") ? hostname : "\(hostname)."
    guard full.lowercased().hasSuffix(".\(domain)") else { return }
    let request = DNSRecordRequest(
      hostname: full, container: Self.holder(path[0]), addresses: [address])
    try request.check()
    _ = try await service.addNames(request)
  }

  private func remove(
    of container: String, _ address: IPv4Address?, form: FormParameters
  ) async throws {
    let domain: String = try await overview().domain.lowercased()
    var hostname = form.values(of: "fqdn").last.flatMap { ["", "*"].contains($0) ? nil : $0 }
    if let name = hostname, !name.hasSuffix(".") { hostname = "\(name)." }
    if let name = hostname, !name.lowercased().hasSuffix(".\(domain)") { return }
    _ = try await service.removeNames(
      DNSRecordRequest(
        hostname: hostname, container: container == "*" ? nil : Self.holder(container),
        addresses: address.map { [$0] } ?? []))
  }
}
