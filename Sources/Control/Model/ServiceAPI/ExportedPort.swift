// SPDX-License-Identifier: Apache-2.0

/// The ports that an export opens on its host, written `[SCOPE:]PORT[-PORT]`.
package struct ExportedPort: Equatable, Sendable {
  let scope: PortScope?
  let numbers: PortRange

  package init?(_ text: String) {
    let parts: [Substring] = text.split(separator: ":", omittingEmptySubsequences: false)
    scope = PortScope(rawValue: parts.dropLast().joined(separator: ":"))
    guard let numbers = parts.last.flatMap({ $0 == "0" ? PortRange(0, count: 1) : PortRange($0) }),
      scope != nil || parts.count == 1
    else { return nil }
    self.numbers = numbers
  }
}

extension PortForwardRequest {
  /// Creates a valid export. Without `port`, the host opens the target's ports.
  package init(
    export name: String, at port: ExportedPort?, to target: PortForwardDestination, isUDP: Bool
  ) throws(RequestValidationError) {
    self.init(
      name: name, direction: .export, transport: isUDP ? .udp : .tcp,
      port: port?.numbers.first ?? target.port, target: target)
    scope = port?.scope
    guard port?.numbers ?? ports == ports else {
      throw RequestValidationError(
        "a range cannot be remapped", field: "port", accepted: "the target's ports")
    }
    try check()
  }
}
