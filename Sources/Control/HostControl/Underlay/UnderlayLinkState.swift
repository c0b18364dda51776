// SPDX-License-Identifier: Apache-2.0

internal import Config
internal import ControlEvents
internal import ControlTypes
internal import Forwarding
internal import HostNetwork
internal import Inet
internal import Wire

/// What is to be known of the underlay's interface to tell whether it still is the one in use, and
/// what is wrong with it.
struct UnderlayLinkState: Equatable {
  let name: String
  var index: Int32
  var mtu: Int
  /// The kernel's number of its XDP program.
  var program: UInt32?
  /// Queues that it uses; nil if nobody knows.
  var queues: QueueCounts?
  var isUp = true
  var hasCarrier = true
  /// Who has the addresses and the traffic, if it is a port of something.
  var owner: MasterInterface?

  /// Why a port that was opened on this interface has to be closed, seeing what is there `now`; nil
  /// if it can stay.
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

  /// What keeps traffic from passing, and what to do about it; a sentence each.
  ///
  /// Containers have at most `overlayMTU`, and what they send is sealed if `isEncrypted`, and has
  /// outer headers of IPv6 if `isIPv6`.
  func problems(
    addresses: [UnderlayPrefix], overlayMTU: Int, isEncrypted: Bool = false, isIPv6: Bool = false
  ) -> [String] {
    var problems: [String] = []
    if !isUp {
      problems.append("\(name) is down; set it up: ip link set dev \(name) up")
    } else if !hasCarrier {
      problems.append("\(name) has no carrier; check the cable and the link partner")
    }
    if addresses.isEmpty {
      problems.append(
        owner?.problem(of: name)
          ?? "\(name) has no address; add one so that other hosts can reach it")
    }
    let extra: Int = isIPv6 ? IPv6AddressPair.extraLength : 0
    let room = UnderlayLinkState.room(in: mtu - extra, isEncrypted: isEncrypted)
    if room < overlayMTU {
      let enough = overlayMTU + extra + UnderlayLinkState.outerLength(isEncrypted: isEncrypted)
      problems.append(
        "\(name)'s MTU of \(mtu) leaves \(room) bytes for containers, which have \(overlayMTU): "
          + "larger frames are fragmented or dropped; set it to \(enough), or set overlay.mtu to "
          + "\(room), reload weftd and reattach containers")
    }
    return problems
  }

  /// The MTU that containers get, never negative: as `wanted`, as far as the longest frame leaves
  /// room for it, or else what VXLAN, or VXLAN in ESP, leaves of the underlay's `mtu`, the usual
  /// one if that is nil.
  ///
  /// More than VXLAN leaves is for whom it helps that large packets travel in several pieces.
  static func overlayMTU(
    wanted: Int?, mtu: Int?, frameLengthMax: Int, isEncrypted: Bool = false, isIPv6: Bool = false
  ) -> Int {
    if let wanted { return max(0, min(wanted, frameLengthMax - headerLength)) }
    return room(
      in: min(mtu ?? defaultMTU, frameLengthMax - headerLength - tagLength)
        - (isIPv6 ? IPv6AddressPair.extraLength : 0), isEncrypted: isEncrypted)
  }

  /// What is left of an underlay's MTU for a container's packet, never negative.
  private static func room(in mtu: Int, isEncrypted: Bool) -> Int {
    guard isEncrypted else { return max(0, mtu - outerLength) }
    let byVXLAN = UnderlayPath.encryptedFrameLengthMax(mtu: mtu) - headerLength
    return max(0, min(byVXLAN, mtu - encryptedSleeveLength))
  }

  /// Bytes that the outer headers take at most.
  private static func outerLength(isEncrypted: Bool) -> Int { isEncrypted ? 87 : outerLength }

  /// Bytes that sealed sleeve adds to a container's packet.
  private static let encryptedSleeveLength = 86

  /// The MTU of an interface that nobody has changed.
  static let defaultMTU = 1500

  /// Bytes of an Ethernet header, and of the VLAN tag that a container may put into it.
  static let headerLength = 14
  static let tagLength = 4

  /// Bytes that VXLAN over IPv4 adds to a container's packet.
  static let outerLength = 50
}
