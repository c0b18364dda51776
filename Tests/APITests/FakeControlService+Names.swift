// SPDX-License-Identifier: Apache-2.0

import APICore
import DNSAPI
import Inet

/// Fake DNS records, stored without validation.
extension FakeControlService {
  private func kept() throws(ServiceError) -> DNSStatusReport {
    if let refusal { throw refusal }
    guard let namesReport else { throw ServiceError(.notFound, "there are no names") }
    return namesReport
  }

  func namesOverview() -> DNSStatusReport? { namesReport }

  func names(withRemoved: Bool) async -> DNSStatusReport? {
    var report = namesReport
    report?.entries?.removeAll { !withRemoved && $0.removedAt > 0 }
    return report
  }

  func addNames(_ request: DNSRecordRequest) async throws(ServiceError) -> [DNSEntryReport] {
    let report = try kept()
    nameRequests.append(request)
    let added = request.addresses.map {
      DNSEntryReport(
        hostname: request.hostname ?? "", address: $0,
        container: request.container ?? "weave:extern", origin: Samples.hosts[0])
    }
    namesReport?.entries = (report.entries ?? []) + added
    return added
  }

  func removeNames(_ request: DNSRecordRequest) async throws(ServiceError) -> Int {
    let report = try kept()
    nameRequests.append(request)
    let left = (report.entries ?? []).filter { entry in
      !(entry.hostname == request.hostname ?? entry.hostname
        && entry.container == request.container ?? entry.container
        && (request.addresses.isEmpty || request.addresses.contains(entry.address)))
    }
    namesReport?.entries = left
    return (report.entries ?? []).count - left.count
  }

  func balance(_ request: DNSBalanceRequest) async throws(ServiceError) {
    _ = try kept()
    balanceRequests.append(request)
  }

  func lookUp(_ text: String) async throws(ServiceError) -> [String] {
    (try kept().entries ?? []).filter { $0.hostname.hasPrefix(text + ".") && $0.removedAt == 0 }
      .map { "\($0.address)" }
  }
}
