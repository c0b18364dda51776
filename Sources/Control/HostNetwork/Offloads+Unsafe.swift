// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc

/// What drivers do for the network stack, read and switched through ethtool's ioctl.
///
/// What a container leaves to its veth travels beside the frame, and the data plane sees frames
/// without it: without checksums, without VLAN tags, longer than the MTU. The kernel would put all
/// of it right at the next real interface; an AF_XDP socket sees frames as they are. So the
/// container's end has it off.
///
/// Names and structures are handed to the kernel only for the length of a call.
package struct Offloads: ~Copyable {
  private let descriptor: FileDescriptor

  /// Opens the calling thread's network namespace for questions about its interfaces.
  package init() throws(HostNetworkError) {
    descriptor = FileDescriptor(
      owning: try systemCall("socket", subject: "ethtool") {
        socket(AF_INET, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
      })
  }

  /// Whether the interface's driver, and not the stack, writes checksums of what is sent.
  package borrowing func isTransmitChecksumOn(
    _ interface: String
  ) throws(HostNetworkError) -> Bool {
    try value(CLINUX_ETHTOOL_GTXCSUM, interface) != 0
  }

  /// Whether the interface's driver, and not the stack, cuts TCP data into segments.
  package borrowing func isTCPSegmentationOn(
    _ interface: String
  ) throws(HostNetworkError) -> Bool {
    try value(CLINUX_ETHTOOL_GTSO, interface) != 0
  }

  /// Has the stack finish every frame before the interface gets it, and checks that it does.
  ///
  /// The stack's own late segmentation (GSO) stays on: it happens before the driver is called and
  /// makes frames of the MTU. So does a feature that `isKept`, by the kernel's name.
  package borrowing func finishFrames(
    of interface: String, except isKept: (String) -> Bool = { _ in false }
  ) throws(HostNetworkError) {
    let names = try featureNames(interface)
    var wanted = [UInt32](repeating: 0, count: Int(CLINUX_FEATURE_WORDS_MAX))
    for (number, name) in names.enumerated()
    where Offloads.isBesideFrame(name) && !isKept(name) {
      wanted[number / 32] |= 1 << UInt32(number % 32)
    }
    try checkInterfaceName(interface)
    let descriptor = descriptor.rawValue
    try shimCall("ethtool", subject: interface) {
      unsafe clinux_ethtool_disable(descriptor, interface, &wanted)
    }
    let left = names.indices.first { wanted[$0 / 32] >> UInt32($0 % 32) & 1 == 1 }
    if let left { throw .offloadStays(interface: interface, offload: names[left]) }
  }

  /// Has the stack leave checksums and TCP's segments to an interface again.
  package borrowing func leaveFramesUnfinished(at interface: String) throws(HostNetworkError) {
    // ETHTOOL_STXCSUM and ETHTOOL_STSO.
    try set([(interface, 0x17, 1), (interface, 0x1F, 1)])
  }

  private borrowing func set(
    _ changes: [(interface: String, command: UInt32, value: UInt32)]
  ) throws(HostNetworkError) {
    let descriptor = descriptor.rawValue
    for (interface, command, value) in changes {
      try checkInterfaceName(interface)
      try shimCall("ethtool", subject: interface) {
        unsafe clinux_ethtool_set(descriptor, interface, command, value)
      }
    }
  }

  /// Whether a feature, by the kernel's name for it, has a driver finish frames with what it is
  /// told beside them: checksums, segments, and VLAN tags of both kinds, on the way out and in.
  package static func isBesideFrame(_ feature: String) -> Bool {
    switch feature {
    case "tx-generic-segmentation": false
    case "tx-gso-partial", "tx-gso-list": true
    default:
      feature.hasPrefix("tx-checksum-")
        || feature.hasPrefix("tx-") && feature.hasSuffix("-segmentation")
        || feature.contains("-vlan-") && feature.contains("-hw-")
    }
  }

  /// Whether a feature is on, by the kernel's name for it.
  borrowing func isOn(_ feature: String, at interface: String) throws(HostNetworkError) -> Bool {
    guard let place = try featureNames(interface).firstIndex(of: feature) else { return false }
    let number = descriptor.rawValue
    let result = try shimCall("ethtool", subject: interface) {
      unsafe clinux_ethtool_is_on(number, interface, UInt32(place))
    }
    return result != 0
  }

  /// The name of the driver, such as `veth`.
  package borrowing func driver(_ interface: String) throws(HostNetworkError) -> String {
    try checkInterfaceName(interface)
    let number = descriptor.rawValue
    var result: Int32 = 0
    let name = textFromC(capacity: 64) {
      result = unsafe clinux_ethtool_driver(number, interface, $0, $1)
    }
    try shimCall("ethtool", subject: interface) { result }
    return name
  }

  /// The channels in use, or nil if the driver does not tell.
  package borrowing func channels(
    _ interface: String
  ) throws(HostNetworkError) -> ChannelCounts? {
    try checkInterfaceName(interface)
    let number = descriptor.rawValue
    var counts = clinux_channels()
    do {
      try shimCall("ethtool", subject: interface) {
        unsafe clinux_ethtool_channels(number, interface, &counts)
      }
    } catch .system(let error) where error.errno == EOPNOTSUPP {
      return nil
    }
    return ChannelCounts(
      receive: Int(counts.receive), transmit: Int(counts.transmit),
      combined: Int(counts.combined))
  }

  private borrowing func value(
    _ command: Int, _ interface: String
  ) throws(HostNetworkError) -> UInt32 {
    try checkInterfaceName(interface)
    let number = descriptor.rawValue
    var value: UInt32 = 0
    try shimCall("ethtool", subject: interface) {
      unsafe clinux_ethtool_get(number, interface, UInt32(command), &value)
    }
    return value
  }

  /// The kernel's names of features, each in the place of its number.
  private borrowing func featureNames(_ interface: String) throws(HostNetworkError) -> [String] {
    try checkInterfaceName(interface)
    let number = descriptor.rawValue
    let length = Int(CLINUX_FEATURE_NAME_LENGTH)
    var text = [CChar](repeating: 0, count: Int(CLINUX_FEATURE_WORDS_MAX) * 32 * length)
    let count = try shimCall("ethtool", subject: interface) {
      unsafe clinux_ethtool_feature_names(number, interface, &text)
    }
    return (0..<Int(count)).map { place in
      let name = text[(place * length)..<((place + 1) * length)].prefix { $0 != 0 }
      return String(decoding: name.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }
  }
}

/// Numbers of channels (queues with their interrupts) of an interface.
package struct ChannelCounts: Equatable, Sendable {
  /// Channels that only receive.
  package let receive: Int
  /// Channels that only transmit.
  package let transmit: Int
  /// Channels that do both.
  package let combined: Int

  /// How many queues frames can arrive on.
  package var receiveQueueCount: Int { receive + combined }
  /// How many queues frames can leave by.
  package var transmitQueueCount: Int { transmit + combined }
}
