// SPDX-License-Identifier: Apache-2.0

import APICore

/// The driver options from `docker network create -o`.
struct NetworkOptions {
  /// Weft's option name and Weave Net's.
  private static let multicastKeys: [String] = ["multicast", "works.weave.multicast"]
  private static let mtuKey: String = "com.docker.network.driver.mtu"
  private static let bridge: String = "com.docker.network.bridge."

  private(set) var hasMulticast: Bool
  private(set) var isIsolated: Bool
  /// The container MTU in bytes; nil for the default.
  private(set) var mtu: Int?
  /// The `com.docker.*` options that have no effect, as `key=value`.
  private(set) var ignored: [String] = []
  /// The ignored options that were meant to restrict traffic.
  private(set) var unenforced: [String] = []

  /// Throws for unknown options outside `com.docker.*`. VLAN options are validated elsewhere.
  init(_ options: [String: String], isOnVLAN: Bool = false) throws(ServiceError) {
    (hasMulticast, isIsolated) = (!isOnVLAN, !isOnVLAN)
    for (key, value) in options.sorted(by: { $0.key < $1.key }) {
      if key == Self.mtuKey, !isOnVLAN {
        guard let number = Int(value), number == 0 || 576...65535 ~= number else {
          throw ServiceError(.invalidRequest, "\(key) is \(value); give 576 to 65535 bytes")
        }
        mtu = number == 0 ? nil : number
      } else if key.hasPrefix("com.docker.") {
        ignored.append("\(key)=\(value)")
        if Self.restricts(key, value) { unenforced.append("\(key)=\(value)") }
      } else if !isOnVLAN {
        guard Self.multicastKeys.contains(key) || key == "isolated",
          let flag = value.isEmpty ? true : Bool(value)
        else {
          throw ServiceError(
            .invalidRequest,
            "there is no option \(key)=\(value); give multicast=false or isolated=false, or vlan"
              + " and parent")
        }
        if key == "isolated" { isIsolated = flag } else { hasMulticast = flag }
      }
    }
  }

  private static func restricts(_ key: String, _ value: String) -> Bool {
    switch key.trimmingPrefix(bridge) {
    case "enable_icc", "enable_ip_masquerade": ["0", "f", "false"].contains(value.lowercased())
    case "host_binding_ipv4": value != "0.0.0.0"
    default: false
    }
  }
}
