// SPDX-License-Identifier: Apache-2.0

import Inet
import Wire

// Tells users what is avoided, and how to repair it.
extension SurveyMachine {
  func portProblem(title: (PeerName) -> String) -> String? {
    let names: [PeerName] = links.filter { $1.ports.deadCount > 0 }.keys.sorted()
    guard let name: PeerName = names.first, let link: LinkSurvey = links[name] else { return nil }
    let detail: String = link.ports.avoidsMeshPort ? ", including the mesh port" : ""
    let cost: String =
      link.target.isEncrypted ? "" : ", and use sleeve in place of the faster VXLAN"
    return """
      the network drops all datagrams to \(title(name)) from \(link.ports.deadCount) of \
      \(SurveyProbe.meshPort + 1) UDP source ports\(detail)\(Self.others(names)); frames avoid \
      these ports\(cost): look for a bad link in a bond or among equal-cost routes to \
      \(link.target.remote.address), or for a firewall rule on source ports
      """
  }

  /// `interface` names the one that leads to an address.
  func segmentationProblem(
    title: (PeerName) -> String, interface: (UnderlayAddress) -> String?
  ) -> String? {
    let names: [PeerName] = links.filter { $1.segmentation.isBroken }.keys.sorted()
    guard let name: PeerName = names.first, let link: LinkSurvey = links[name] else { return nil }
    return """
      UDP segmentation offload (GSO) loses the datagrams to \(title(name))\(Self.others(names)); \
      they are sent one by one, which is slower: run 'ethtool -K \
      \(interface(link.target.remote.address) ?? "INTERFACE") tx-udp-segmentation off', or update \
      the driver or hypervisor; the next bulk transfer checks again
      """
  }

  func ecnProblems(title: (PeerName) -> String) -> [String] {
    var problems: [String] = []
    let senders: [PeerName] = falseMarks.peers.sorted()
    if let name: PeerName = senders.first {
      problems.append(
        """
        the network sets the ECN mark CE on datagrams from \(title(name)) that are not \
        ECN-capable\(Self.others(senders, "from")); the marks are ignored, so traffic flows \
        without ECN: look for a router or firewall on the way that rewrites the TOS byte
        """)
    }
    let receivers: [PeerName] = links.filter { $1.ecn.state == .fails }.keys.sorted()
    if let name: PeerName = receivers.first {
      problems.append(
        """
        only probes with ECN bits get no answer from \(title(name))\
        \(Self.others(receivers, "from")); traffic flows without ECN: unless that host reports \
        false marks, look for a firewall on the way that drops packets with ECN bits
        """)
    }
    return problems
  }

  private static func others(_ names: [PeerName], _ preposition: String = "to") -> String {
    guard names.count > 1 else { return "" }
    let noun: String = names.count == 2 ? "peer" : "peers"
    return ", and likewise \(preposition) \(names.count - 1) more \(noun)"
  }

  /// Logs the beginning and the end of each fault.
  static func log(
    _ avoidance: SleeveAvoidance, after former: SleeveAvoidance?, of name: PeerName,
    _ context: inout MeshContext
  ) {
    func record(_ subject: String, _ isAvoided: (SleeveAvoidance) -> Bool) {
      guard isAvoided(avoidance) != isAvoided(former ?? SleeveAvoidance()) else { return }
      context.record(
        .peers, .info, isAvoided(avoidance) ? "fault avoided" : "fault no longer avoided",
        ["peer": name.description, "fault": subject])
    }
    record("some source ports are dropped") { $0.hasPorts }
    record("UDP GSO packets are lost") { $0.segmentation }
  }
}
