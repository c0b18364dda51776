// SPDX-License-Identifier: Apache-2.0

package import Inet
package import Reports

/// Addresses of the overlay and the hosts that give them out.
extension ControlClient {
  /// Asks how addresses are given out.
  package func allocation() throws(ControlClientError) -> AllocationReport {
    try send("GET", "/status/ipam")
  }

  /// Returns once the addresses are divided among hosts, however long that takes.
  package func prime() throws(ControlClientError) {
    let patient = ControlClient(socketPath: socketPath, timeout: .seconds(100 * 365 * 86_400))
    _ = try patient.fetch("GET", "/ring")
  }

  /// Has the daemon hand its addresses over to another host, and give out no more.
  ///
  /// If it `isForced`, containers are detached first.
  package func leave(isForced: Bool = false) throws(ControlClientError) -> LeaveReport {
    try send("DELETE", isForced ? "/peer?force=true" : "/peer")
  }

  /// Has the daemon take over the addresses of a host that is gone for good.
  package func takeOver(_ peer: String) throws(ControlClientError) -> TakeoverReport {
    try send("DELETE", "/peer/\(FormParameters.encoded(peer))")
  }

  /// Has a holder get an address of a subnet, of the default one if that is nil; the one that it
  /// has there, if it has one.
  package func allocate(
    _ subnet: IPv4Prefix?, for holder: String
  ) throws(ControlClientError) -> [IPv4Prefix] {
    let place = subnet.map { "/\($0)" } ?? ""
    return try send("POST", "/ip/\(FormParameters.encoded(holder))\(place)")
  }

  /// Has an address be a holder's.
  package func claim(_ address: IPv4Prefix, for holder: String) throws(ControlClientError) {
    _ = try fetch("PUT", "/ip/\(FormParameters.encoded(holder))/\(address)")
  }

  /// Takes all addresses of a holder back; refused if it has none.
  package func release(_ holder: String) throws(ControlClientError) {
    _ = try fetch("DELETE", "/ip/\(FormParameters.encoded(holder))")
  }

  /// Asks for the subnet of those who ask for none.
  package func defaultSubnet() throws(ControlClientError) -> IPv4Prefix {
    try send("GET", "/ipinfo/defaultsubnet")
  }

  /// Gives the host itself addresses; returns them, also those that it had.
  package func expose(_ request: ExposeRequest) throws(ControlClientError) -> HolderReport {
    try send("POST", "/expose", request)
  }

  /// Asks for the host itself as if it were a container; none while weft0 is missing.
  package func hostAttachments() throws(ControlClientError) -> [AttachmentReport] {
    try send("GET", "/attachments/host")
  }

  /// Takes addresses from the host itself; returns which.
  package func hide(_ request: HideRequest) throws(ControlClientError) -> HolderReport {
    try send("DELETE", "/expose", request)
  }
}
