// SPDX-License-Identifier: Apache-2.0

package import Components
internal import Config
internal import HostComponents
internal import HostNetwork
internal import Inet
internal import Replication
package import ServiceAPI
internal import ServiceComponents

// Imports for networks.
extension ControlPlane {
  /// How long a request waits for its addresses. The import is kept in any case.
  private static let importTimeout: Duration = .seconds(5)

  package func importReports() -> [ImportReport] { dispatcher.cluster.imports.reports }

  /// Adds an import of this host, or replaces the one of that name.
  package func set(_ request: ImportRequest) async throws(ControlPlaneError) -> ImportReport {
    _ = try dispatcher.requireFirewall()
    try dispatcher.checkNotRemoved()
    try dispatcher.declarations.checkUndeclared(forward: request.name)
    try await activateReplication()
    try await perform(.declarable(.import(request)))
    // After a timeout, the report shows the import as waiting.
    try? await wait(for: "the addresses of an import", timeout: Self.importTimeout) {
      !$0.cluster.imports.isPending(request)
    }
    try await waitForFirewall()
    try await waitUntilSaved()
    try dispatcher.firewall?.checkWorks(for: request.name)
    let imports: ImportController = dispatcher.cluster.imports
    return imports.report(of: try imports.record(called: request.name, on: nil))
  }

  /// Removes the import of `host`, or of this host for nil, and returns it.
  package func removeImport(
    _ name: String, on host: String?
  ) async throws(ControlPlaneError) -> ImportReport {
    let record: ImportRecord = try dispatcher.cluster.imports.record(called: name, on: host)
    try dispatcher.declarations.checkUndeclared(forward: name, on: record.host)
    let report: ImportReport = dispatcher.cluster.imports.report(of: record)
    try await changeAndSave { dispatcher, _ throws(ControlPlaneError) in
      try dispatcher.write(.import, [record.recordName: ""])
    }
    try await waitForFirewall()
    return report
  }

  /// Sends ARP packets through weft0, whose socket is open while `addresses` is not empty.
  func exchangeARP(_ messages: [ARPMessage], listeningFor addresses: Set<IPv4Address>) {
    let imports: ImportController = dispatcher.cluster.imports
    imports.setSocketProblem(nil)
    guard !isStopping, !addresses.isEmpty, let link: Link = dispatcher.hostPort.link else {
      arpSocket = nil
      return
    }
    do throws(HostNetworkError) {
      if arpSocket?.interface != link.index {
        arpSocket = try ARPSocket(on: link, queue: executor.queue) { [weak self] received in
          self?.enter { $0.changeUnlessStopping { $0.cluster.imports.receive(received, &$1) } }
        }
      }
      try arpSocket?.listen(for: addresses)
      for message in messages { try arpSocket?.send(message) }
    } catch {
      imports.setSocketProblem(error.description)
    }
  }
}
