// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc

// Constants are from linux/pkt_sched.h.
extension NetlinkSocket {
  private static let shaperKinds: Set<String> = [
    "tbf", "htb", "hfsc", "cbq", "cbs", "taprio", "netem",
  ]
  /// `TCA_CAKE_BASE_RATE64`, which is 0 without a limit.
  private static var cakeRate: Int { 2 }
  /// `TCA_FQ_FLOW_MAX_RATE`, which is all ones without a limit.
  private static var flowRate: Int { 7 }

  /// Returns the kind of a qdisc that limits or delays what an interface sends, for each interface
  /// that has one. The qdisc may be a child of another, such as `mq`.
  package mutating func shapers() throws(HostNetworkError) -> [InterfaceIndex: String] {
    let call: String = "RTM_GETQDISC"
    let found = try dump(NetlinkRequestBuilder(type: RTM_GETQDISC, header: tcmsg()), call: call) {
      (reply) throws(HostNetworkError) -> (InterfaceIndex, String)? in
      let attributes = try reply.attributes(after: tcmsg.self, call: call)
      let options: NetlinkAttribute? = attributes.first { $0.type == TCA_OPTIONS }
      guard let header = reply.header(tcmsg.self),
        let kind: String = attributes.first(where: { $0.type == TCA_KIND })?.text,
        try Self.shapes(kind, options: options, call: call)
      else { return nil }
      return (InterfaceIndex(rawValue: header.tcm_ifindex), kind)
    }
    return Dictionary(found) { first, _ in first }
  }

  private static func shapes(
    _ kind: String, options: NetlinkAttribute?, call: String
  ) throws(HostNetworkError) -> Bool {
    func option(_ type: Int) throws(HostNetworkError) -> NetlinkAttribute? {
      try options?.nested(call: call).first { $0.type == type }
    }
    switch kind {
    case "cake": return try option(cakeRate)?.payload.contains { $0 != 0 } == true
    case "fq": return try option(flowRate)?.uint32 ?? .max != .max
    default: return shaperKinds.contains(kind)
    }
  }
}
