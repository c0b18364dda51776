// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Config
internal import DNS
internal import Inet
internal import MeshComponents
internal import Presence

extension Dispatcher {
  /// Reports the living hosts that would give their replicas the same names.
  var nicknameProblems: [Problem] {
    var hosts: [PeerReference] = presence.living.sorted().map(reference(to:))
    hosts.append(PeerReference(name: options.peerName, nickname: options.mesh?.nickname ?? ""))
    let groups = Dictionary(grouping: hosts.filter { !$0.nickname.isEmpty }) {
      MemberNames.name(of: "", on: $0.nickname)
    }
    return groups.values.filter { $0.count > 1 }.map { group in
      let names: [String] = group.map { $0.name == options.peerName ? "this host" : "\($0.name)" }
      return "several hosts are called \(group[0].nickname) (\(names.abridged ?? "")), so replica "
        + "names and @HOST are ambiguous: give each its own host name or mesh.nickname, and "
        + "restart Weft there"
    }.sorted().prefix(8).coded(.nicknameDuplicated)
  }
}
