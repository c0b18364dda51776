// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The body of `POST /trace`, which traces the next frames through the data plane.
package struct TraceRequest: StrictRequest {
  /// The number of frames to trace.
  package var count: Int
  /// Filters by ingress port: a host interface or a container's namespace.
  package var port: String?
  /// Filters by source or destination MAC address.
  package var mac: MACAddress?
  /// The trace timeout; nil for `defaultSeconds`.
  package var seconds: Int?

  package static let countRange = 1...1000
  package static let secondsRange = 1...60
  /// The default trace timeout.
  package static let defaultSeconds = 10

  package init(
    count: Int, port: String? = nil, mac: MACAddress? = nil, seconds: Int? = nil
  ) {
    self.count = count
    self.port = port
    self.mac = mac
    self.seconds = seconds
  }

  package static let fields = [
    (name: "count", accepted: "a number of frames, 1 to 1000"),
    (
      name: "port",
      accepted: "the interface of a port as in `weft status -v`, or a container's namespace as in"
        + " `weft ps`"
    ),
    (name: "mac", accepted: "a unicast MAC address like 02:00:00:00:00:0a"),
    (name: "seconds", accepted: "a number of seconds, 1 to 60"),
  ]

  package init(from decoder: any Decoder) throws {
    let container = try decoder.container(keyedBy: CodingKeys.self)
    guard let count = try container.decodeNumber(Int.self, forKey: .count, of: Self.self) else {
      throw Self.invalid("count", "the field 'count' is missing")
    }
    self.count = count
    port = try container.decodeIfPresent(String.self, forKey: .port)
    mac = try container.decodeIfPresent(MACAddress.self, forKey: .mac)
    seconds = try container.decodeNumber(Int.self, forKey: .seconds, of: Self.self)
  }
}

extension TraceRequest {
  /// A trace request in which every value has been checked.
  package struct Validated: Equatable, Sendable {
    package let count: Int
    /// A port name, not yet checked for existence; nil for all ports.
    package let port: String?
    /// A unicast MAC address; nil for all.
    package let mac: MACAddress?
    /// The trace timeout.
    package let seconds: Int
  }

  /// Validates the request without consulting host state.
  package func validated() throws(RequestValidationError) -> Validated {
    guard Self.countRange.contains(count) else {
      throw Self.invalid("count", "\(count) frames cannot be traced at once")
    }
    if let port, !(1...ContainerNamespace.pathLengthMax ~= port.utf8.count) {
      throw Self.invalid("port", "the port has no name")
    }
    if let mac, !mac.isStation {
      throw Self.invalid("mac", "\(mac) is not a unicast MAC address")
    }
    let seconds = seconds ?? Self.defaultSeconds
    guard Self.secondsRange.contains(seconds) else {
      throw Self.invalid("seconds", "a trace cannot last \(seconds) s")
    }
    return Validated(count: count, port: port, mac: mac, seconds: seconds)
  }
}
