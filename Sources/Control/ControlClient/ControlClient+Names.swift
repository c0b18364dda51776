// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
package import Reports

/// Names of containers.
extension ControlClient {
  /// Asks for all names.
  package func names() throws(ControlClientError) -> NamesReport {
    try send("GET", "/status/dns")
  }

  /// Asks for the domain of names, without its dot; nil if containers cannot ask the resolver.
  package func domainOfResolver() throws(ControlClientError) -> String? {
    func word(at path: String) throws(ControlClientError) -> Substring {
      String(decoding: try fetch("GET", path), as: UTF8.self).prefix { !$0.isWhitespace }
    }
    do {
      guard try word(at: "/dns-address-port").hasSuffix(":53") else { return nil }
      return try word(at: "/domain").split(separator: ".").joined(separator: ".")
    } catch {
      guard case .refused(404, _) = error else { throw error }
      return nil
    }
  }

  /// Gives a name to some addresses; returns what was given.
  package func addNames(_ request: NameRequest) throws(ControlClientError) -> [NameReport] {
    try send("POST", "/names", request)
  }

  /// Takes names away that fit a request.
  package func removeNames(
    _ request: NameRequest
  ) throws(ControlClientError) -> NameRemovalReport {
    try send("DELETE", "/names", request)
  }

  /// Chooses how a name's addresses are given.
  package func balance(_ request: BalanceRequest) throws(ControlClientError) {
    let _: BalanceRequest = try send("POST", "/balancing", request)
  }

  /// Asks for the addresses of a name, or the name of an address.
  package func lookUp(_ text: String) throws(ControlClientError) -> [String] {
    try send("GET", "/names/\(FormParameters.encoded(text))")
  }
}
