// SPDX-License-Identifier: Apache-2.0

internal import CLinux
package import Forwarding
internal import Glibc
internal import Posix

/// Reads and sets interface offloads through the ethtool ioctl.
///
/// A veth passes offload requests as skb metadata, which AF_XDP does not see. Frames would arrive
/// without checksums or VLAN tags, or exceed the MTU, so the container end has offloads disabled.
///
/// Names and structures are passed to the kernel only for the duration of a call.
package struct EthtoolOffloads: ~Copyable {
  private let ioctlSocket: FileDescriptor

  /// Opens an ethtool socket in the calling thread's network namespace.
  package init() throws(HostNetworkError) {
    ioctlSocket = FileDescriptor(
      owning: try systemCall("socket", subject: "ethtool") {
        socket(AF_INET, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
      })
  }

  /// Whether TX checksum offload is enabled.
  package borrowing func isTransmitChecksumOn(
    _ interface: String
  ) throws(HostNetworkError) -> Bool {
    let command = UInt32(CLINUX_ETHTOOL_GTXCSUM)
    var value: UInt32 = 0
    try call(at: interface) { unsafe clinux_ethtool_get($0, interface, command, &value) }
    return value != 0
  }

  /// Disables checksum, segmentation and VLAN offloads, and verifies the result.
  ///
  /// GSO stays on, because it segments before the driver is called. So do features for whose kernel
  /// name `isKept` returns true.
  package borrowing func disableOffloads(
    of interface: String, except isKept: (String) -> Bool = { _ in false }
  ) throws(HostNetworkError) {
    let names = try featureNames(interface)
    var wanted = [UInt32](repeating: 0, count: Int(CLINUX_FEATURE_WORDS_MAX))
    for (number, name) in names.enumerated()
    where EthtoolOffloads.usesSKBMetadata(name) && !isKept(name) {
      wanted[number / 32] |= 1 << UInt32(number % 32)
    }
    try call(at: interface) { unsafe clinux_ethtool_disable($0, interface, &wanted) }
    let left = names.indices.first { wanted[$0 / 32] >> UInt32($0 % 32) & 1 == 1 }
    if let left { throw .offloadStays(interface: interface, offload: names[left]) }
  }

  /// Re-enables TX checksum offload and TSO.
  package borrowing func enableOffloads(at interface: String) throws(HostNetworkError) {
    // ETHTOOL_STXCSUM and ETHTOOL_STSO.
    for command: UInt32 in [0x17, 0x1F] {
      try call(at: interface) { unsafe clinux_ethtool_set($0, interface, command, 1) }
    }
  }

  /// Runs a C shim with the socket's descriptor, after validating the interface name.
  @discardableResult
  private borrowing func call(
    at interface: String, _ shim: (Int32) -> Int32
  ) throws(HostNetworkError) -> Int32 {
    try checkInterfaceName(interface)
    let number: Int32 = ioctlSocket.rawValue
    return try shimCall("ethtool", subject: interface) { shim(number) }
  }

  /// Whether the named feature relies on skb metadata: TX checksums, segmentation, or 802.1Q and
  /// 802.1ad tag offloads in either direction.
  package static func usesSKBMetadata(_ feature: String) -> Bool {
    switch feature {
    case "tx-generic-segmentation": false
    case "tx-gso-partial", "tx-gso-list": true
    default:
      feature.hasPrefix("tx-checksum-")
        || feature.hasPrefix("tx-") && feature.hasSuffix("-segmentation")
        || feature.contains("-vlan-") && feature.contains("-hw-")
    }
  }

  /// Whether the feature with this kernel name is enabled.
  borrowing func isOn(_ feature: String, at interface: String) throws(HostNetworkError) -> Bool {
    guard let place = try featureNames(interface).firstIndex(of: feature) else { return false }
    return try call(at: interface) { unsafe clinux_ethtool_is_on($0, interface, UInt32(place)) }
      != 0
  }

  /// The name of the driver, such as `veth`.
  package borrowing func driver(_ interface: String) throws(HostNetworkError) -> String {
    var name: String = ""
    try call(at: interface) { number in
      var result: Int32 = 0
      name = textFromC(capacity: 64) {
        result = unsafe clinux_ethtool_driver(number, interface, $0, $1)
      }
      return result
    }
    return name
  }

  /// Returns the active queue counts (`ethtool -l`), or nil if the driver does not report them.
  package borrowing func channels(
    _ interface: String
  ) throws(HostNetworkError) -> QueueCounts? {
    var counts = clinux_channels()
    do {
      try call(at: interface) { unsafe clinux_ethtool_channels($0, interface, &counts) }
    } catch .system(let error) where error.errno == EOPNOTSUPP {
      return nil
    }
    return QueueCounts(
      receive: Int(counts.receive) + Int(counts.combined),
      transmit: Int(counts.transmit) + Int(counts.combined))
  }

  /// Returns the kernel's feature names, indexed by bit number.
  private borrowing func featureNames(_ interface: String) throws(HostNetworkError) -> [String] {
    let length = Int(CLINUX_FEATURE_NAME_LENGTH)
    var text = [CChar](repeating: 0, count: Int(CLINUX_FEATURE_WORDS_MAX) * 32 * length)
    let count = try call(at: interface) {
      unsafe clinux_ethtool_feature_names($0, interface, &text)
    }
    return (0..<Int(count)).map { place in
      let name = text[(place * length)..<((place + 1) * length)].prefix { $0 != 0 }
      return String(decoding: name.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }
  }
}
