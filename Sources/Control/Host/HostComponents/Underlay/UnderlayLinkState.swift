// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Config
internal import Forwarding
internal import Inet
internal import Wire

/// A snapshot of the underlay link, used to detect changes and diagnose problems.
struct UnderlayLinkState: Equatable {
  let name: String
  var index: Int32
  var mtu: Int
  /// The ID of the attached XDP program.
  var program: UInt32?
  /// The active queue counts, if known.
  var queues: QueueCounts?
  var isUp = true
  var hasCarrier = true
  /// The bridge or bond of which the link is a port.
  var owner: MasterInterface?

  /// Returns why the change to state `now` requires closing the port, or nil if it does not.
  func interruption(by now: UnderlayLinkState?) -> String? {
    guard let now else { return "interface \(name) is gone" }
    guard now.index == index else { return "another interface is named \(name) now" }
    guard now.mtu == mtu else { return "the MTU of \(name) changed from \(mtu) to \(now.mtu)" }
    guard now.program == program else {
      return "the XDP program of \(name) was \(now.program == nil ? "taken off" : "replaced")"
    }
    guard let before = queues, let queues = now.queues, queues != before else { return nil }
    guard queues.receive == before.receive else {
      return "the number of queues of \(name) changed from \(before.receive) to \(queues.receive)"
    }
    return
      "the number of TX queues of \(name) changed from \(before.transmit) to \(queues.transmit)"
  }

  /// Returns a status message for each link, address or MTU problem.
  ///
  /// `overlayMTU` is the largest container MTU. `isEncrypted` and `isIPv6` determine the overhead.
  func problems(
    addresses: [UnderlayPrefix], overlayMTU: Int, isEncrypted: Bool = false, isIPv6: Bool = false
  ) -> [Problem] {
    var problems: [Problem] = []
    if !isUp {
      problems.append(
        Problem(.underlayDown, "\(name) is down; set it up: ip link set dev \(name) up"))
    } else if !hasCarrier {
      problems.append(
        Problem(.underlayDown, "\(name) has no carrier; check the cable and the link partner"))
    }
    if addresses.isEmpty {
      problems.append(
        Problem(
          .underlayAddress,
          owner?.problem(of: name)
            ?? "\(name) has no address; add one so that other hosts can reach it"))
    }
    let extra: Int = isIPv6 ? OuterIPv6Addresses.extraLength : 0
    let room = UnderlayLinkState.room(in: mtu - extra, isEncrypted: isEncrypted)
    if room < overlayMTU {
      let enough = overlayMTU + extra + UnderlayLinkState.outerLength(isEncrypted: isEncrypted)
      problems.append(
        Problem(
          .underlayMTU,
          "\(name)'s MTU of \(mtu) leaves \(room) bytes for containers, which have \(overlayMTU): "
            + "larger frames are fragmented or dropped; set it to \(enough), or set overlay.mtu to "
            + "\(room), reload weftd and reattach containers"))
    }
    return problems
  }

  /// Returns the container MTU: `wanted`, capped by the maximum frame length, or else the underlay
  /// `mtu` (default 1500) minus the tunnel overhead. Never negative.
  ///
  /// `wanted` may exceed what the underlay fits, for users who prefer fragmenting large packets.
  static func overlayMTU(
    wanted: Int?, mtu: Int?, frameLengthMax: Int, isEncrypted: Bool = false, isIPv6: Bool = false
  ) -> Int {
    if let wanted { return max(0, min(wanted, frameLengthMax - headerLength)) }
    return room(
      in: min(mtu ?? defaultMTU, frameLengthMax - headerLength - tagLength)
        - (isIPv6 ? OuterIPv6Addresses.extraLength : 0), isEncrypted: isEncrypted)
  }

  /// Returns an underlay MTU minus the tunnel overhead, at least 0.
  private static func room(in mtu: Int, isEncrypted: Bool) -> Int {
    guard isEncrypted else { return max(0, mtu - outerLength) }
    let byVXLAN = UnderlayPath.encryptedFrameLengthMax(mtu: mtu) - headerLength
    return max(0, min(byVXLAN, mtu - encryptedSleeveLength))
  }

  /// Returns the maximum tunnel overhead in bytes.
  private static func outerLength(isEncrypted: Bool) -> Int { isEncrypted ? 87 : outerLength }

  /// The overhead of encrypted sleeve in bytes.
  private static let encryptedSleeveLength = 86

  static let defaultMTU = 1500

  /// The length of an untagged Ethernet header.
  static let headerLength = 14
  static let tagLength = 4

  /// Bytes that VXLAN over IPv4 adds to a container's packet.
  static let outerLength = 50
}
