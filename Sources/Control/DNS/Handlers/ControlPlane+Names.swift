// SPDX-License-Identifier: Apache-2.0

internal import HostAPI
internal import Config
package import Components
internal import DNS
package import DNSAPI
internal import DNSComponents
internal import HostComponents
package import Inet
internal import Logging
internal import PolicyComponents

// DNS requests. Changes are persisted before returning.
extension ControlPlane {
  /// Sets an attached container's names and labels. A failure is logged and does not undo the
  /// attach.
  func setIdentity(_ report: AttachmentReport, as request: AttachRequest) async {
    do throws(ControlPlaneError) {
      try await changeAndSave { dispatcher, _ throws(ControlPlaneError) in
        try dispatcher.setIdentity(report, as: request)
      }
    } catch .notSaved {
      // Applied but not yet persisted, which the status reports.
    } catch {
      dependencies.logger.warning(
        "no name", metadata: ["interface": "\(report.hostInterface)", "problem": "\(error)"])
    }
    try? await waitForFirewall(toKnow: report)
  }

  /// Adds DNS records for a container or external machine and returns them.
  ///
  /// If `isCommon`, the short name resolves on all networks, not only on that of each address.
  package func addNames(
    _ request: DNSRecordRequest, isCommon: Bool = true
  ) async throws(ControlPlaneError) -> [DNSEntryReport] {
    guard request.container == nil, let name = request.hostname, !request.addresses.isEmpty else {
      return try await changeAndSave { dispatcher, _ throws(ControlPlaneError) in
        try dispatcher.addNames(request, isCommon: isCommon)
      }
    }
    try await perform(.name(request))
    let added = try dispatcher.requireNames().entries(of: name, at: request.addresses)
    try await waitUntilSaved()
    return added.map { DNSEntryReport($0, origin: dispatcher.reference(to: $0.origin)) }
  }

  /// Removes the local DNS records that match the request and returns their count.
  package func removeNames(_ request: DNSRecordRequest) async throws(ControlPlaneError) -> Int {
    try await changeAndSave { dispatcher, outbox throws(ControlPlaneError) in
      try dispatcher.declarations.checkUndeclared(removing: request)
      return try dispatcher.requireNames().remove(request, &outbox)
    }
  }

  /// Sets a name's DNS load-balancing mode on all hosts.
  package func balance(_ request: DNSBalanceRequest) async throws(ControlPlaneError) {
    try await changeAndSave { dispatcher, outbox throws(ControlPlaneError) in
      try dispatcher.requireNames().balance(request, &outbox)
    }
  }

  /// Performs a forward or reverse lookup in the overlay's DNS table.
  package func lookUp(_ text: String) throws(ControlPlaneError) -> [String] {
    try dispatcher.requireNames().lookUp(text)
  }

  /// See `DNSController.subnet(answering:for:)`.
  package func subnet(answering name: String, for client: IPv4Address) -> IPv4Prefix? {
    dispatcher.names?.subnet(answering: name, for: client)
  }

  /// See `DNSController.network(withholding:from:)`.
  package func network(withholding name: String, from client: IPv4Address) -> String? {
    dispatcher.names?.network(withholding: name, from: client)
  }

  /// Returns the DNS status without records, or nil if DNS is disabled.
  package func namesOverview() -> DNSStatusReport? { dispatcher.names?.report }

  /// Returns the DNS status with all records and, optionally, tombstones. Nil if DNS is disabled.
  package func namesReport(withRemoved: Bool) -> DNSStatusReport? {
    dispatcher.names?.report(withRemoved: withRemoved, origin: dispatcher.reference(to:))
  }
}

extension Dispatcher {
  /// Passes the names that must bypass Docker's DNS server to the containers' firewalls.
  func updateInterceptedNames(_ outbox: inout EventOutbox) {
    guard let wanted: [String: [String]] = names?.takeInterceptedNames(&outbox) else { return }
    let pairs = wanted.compactMap { end, names in containers.port(behind: end).map { ($0, names) } }
    secondaryInterfaces.setInterceptedNames(Dictionary(pairs) { $1 })
  }

  /// Passes the cluster's names to the DNS fallback. `isFinal` means that the daemon is stopping.
  func updateClusterNames(isFinal: Bool = false) {
    guard let new = names?.takeClusterNames(isFinal: isFinal) else { return }
    secondaryInterfaces.setClusterNames(new)
  }

  func requireNames() throws(ControlPlaneError) -> DNSController {
    guard let names else { throw .noNames }
    return names
  }

  /// Throws if a hostname is invalid, or if any is given while DNS is disabled.
  func checkNames(_ hostnames: [String]) throws(ControlPlaneError) {
    guard !hostnames.isEmpty else { return }
    _ = try requireNames().hostnames(hostnames)
  }

  /// Registers a newly attached container's names, if DNS is enabled.
  func giveNames(
    _ typed: [String]?, to report: AttachmentReport, isReplacing: Bool = false
  ) throws(ControlPlaneError) {
    guard let names else { return }
    try run { outbox throws(ControlPlaneError) in
      try names.give(typed, to: report, isReplacing: isReplacing, &outbox)
    }
  }

  /// Adds DNS records. If `isCommon`, the short name resolves on all networks.
  func addNames(
    _ request: DNSRecordRequest, isCommon: Bool = true
  ) throws(ControlPlaneError) -> [DNSEntryReport] {
    let added = try run { outbox throws(ControlPlaneError) in
      try requireNames().add(request, isCommon: isCommon, &outbox)
    }
    return added.map { DNSEntryReport($0, origin: reference(to: $0.origin)) }
  }
}
