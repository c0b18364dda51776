// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import ForwardingAPI
internal import HostNetwork

extension Dispatcher {
  /// Reports the shaping qdiscs on interfaces whose ports send past all qdiscs.
  func shaperProblems(of ports: [PortReport]) -> [Problem] {
    let bypassing: [PortReport] = ports.filter { $0.mode != .segments && $0.mode != .sockets }
    // The status also has to work while netlink does not.
    guard !bypassing.isEmpty, let shapers = try? dependencies.host.shapers() else { return [] }
    let messages: [String] = shapers.compactMap { index, kind in
      guard let link: Link = try? dependencies.host.link(at: index),
        let port: PortReport = bypassing.first(where: { link.isNamed($0.interface) })
      else { return nil }
      let isXDP: Bool = port.mode.driver == .afXDP
      let advice: String = isXDP ? "use the default datapath and underlay.mode" : "shape elsewhere"
      return "the \(kind) qdisc of \(link.name) does not limit the frames that Weft sends, because "
        + "\(isXDP ? "AF_XDP" : "the \(port.mode.rawValue) driver") bypasses qdiscs; remove the "
        + "qdisc, or \(advice)"
    }
    return messages.sorted().prefix(8).coded(.shaperBypassed)
  }
}
