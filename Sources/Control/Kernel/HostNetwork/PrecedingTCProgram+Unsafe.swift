// SPDX-License-Identifier: Apache-2.0

internal import CLinux

extension tcmsg: NetlinkFamilyHeader {}

/// A tc filter or tcx program that runs before Weft's ingress filter.
///
/// Sound: the C shims write only into local arrays whose lengths they are given.
package struct PrecedingTCProgram: Equatable, Sendable {
  private let title: String
  /// How the operator can make Weft's program run first.
  private let advice: String
  private let interface: String

  /// The priority and handle at which `CTraffic` attaches Weft's filter.
  private static let place: (priority: UInt32, handle: UInt32) = (7, 0x7765_6674)

  /// A status message that names the program and suggests a fix.
  package var sentence: String {
    "\(title) comes before Weft's program at \(interface), and can hide traffic from it; \(advice)"
  }

  /// Returns an interface's preceding programs, whether or not Weft's filter is attached yet.
  package static func all(
    at index: InterfaceIndex, named name: String, _ netlink: inout NetlinkSocket
  ) throws(HostNetworkError) -> [PrecedingTCProgram] {
    try links(at: index, named: name) + filters(at: index, named: name, &netlink)
  }

  /// Lists the tcx programs (Linux 6.6), which all run before tc filters.
  private static func links(
    at index: InterfaceIndex, named interface: String
  ) -> [PrecedingTCProgram] {
    var numbers = [UInt32](repeating: 0, count: 64)
    let count = unsafe csurvey_tcx_programs(index.rawValue, &numbers, 64)
    return numbers.prefix(max(0, Int(count))).map { number in
      var name = [UInt8](repeating: 0, count: 16)
      unsafe csurvey_program_name(number, &name, 16)
      return PrecedingTCProgram(
        title: "the tcx program \(name[...].text(at: 0)) (id \(number))",
        advice:
          "configure its owner to skip that interface; see `bpftool prog show id \(number)`",
        interface: interface)
    }
  }

  private static func filters(
    at index: InterfaceIndex, named interface: String, _ netlink: inout NetlinkSocket
  ) throws(HostNetworkError) -> [PrecedingTCProgram] {
    var header = tcmsg()
    // TC_H_CLSACT with TC_H_MIN_INGRESS, which also addresses the `ingress` qdisc.
    (header.tcm_ifindex, header.tcm_parent) = (index.rawValue, 0xffff_fff2)
    let call = "RTM_GETTFILTER"
    // The kernel lists them in the order in which they run.
    let filters = try netlink.dump(
      NetlinkRequestBuilder(type: RTM_GETTFILTER, header: header), call: call
    ) {
      (reply) throws(HostNetworkError) -> (priority: UInt32, handle: UInt32, kind: String)? in
      let attributes = try reply.attributes(after: tcmsg.self, call: call)
      guard let filter = reply.header(tcmsg.self), filter.tcm_handle != 0,
        attributes[type: TCA_CHAIN]?.uint32 ?? 0 == 0
      else { return nil }
      return (filter.tcm_info >> 16, filter.tcm_handle, attributes[type: TCA_KIND]?.text ?? "")
    }
    let isOursThere = filters.contains { ($0.priority, $0.handle) == place }
    let earlier = filters.prefix {
      isOursThere ? ($0.priority, $0.handle) != place : $0.priority < place.priority
    }
    let kinds = Dictionary(earlier.map { ($0.priority, $0.kind) }) { first, _ in first }
    return kinds.sorted { $0.key < $1.key }.map { priority, kind in
      PrecedingTCProgram(
        title: "the tc filter \(kind) of priority \(priority)",
        advice: "give it a priority above \(place.priority), or run: tc filter del dev \(interface)"
          + " ingress pref \(priority)", interface: interface)
    }
  }
}
