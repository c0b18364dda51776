// SPDX-License-Identifier: Apache-2.0

internal import Config
internal import HostAPI

extension Configuration {
  /// Names each client, guest and route that would not outlast a change to `next`.
  func disconnections(by next: Configuration) -> [String] {
    portDisconnections(by: next) + underlayDisconnections(by: next.underlay)
  }

  private func portDisconnections(by next: Configuration) -> [String] {
    let kept: Set<AttachRequest> = Set(next.ports.map(\.withoutIdentity))
    return ports.filter { !kept.contains($0.withoutIdentity) }.compactMap { port in
      if let socket: String = port.memif {
        let place: String = port.netns.map { " in \($0)" } ?? ""
        return "the memif port \(socket)\(place) is changed or removed, which disconnects its "
          + "client: restart the application afterwards"
      }
      return port.dpdk.map {
        "the port \($0.name) is changed or removed, which "
          + ($0.isVhost ? "disconnects its guest" : "resets its device")
      }
    }
  }

  private func underlayDisconnections(by next: Underlay) -> [String] {
    guard self.underlay.mode.isTapped, let name: String = self.underlay.interface else { return [] }
    var found: [String] = []
    if let socket: String = self.underlay.memif, socket != next.memif {
      found.append(
        "the underlay leaves \(socket), which disconnects its client: restart the application "
          + "afterwards")
    }
    if !next.mode.isTapped || next.interface != name || next.address != self.underlay.address {
      found.append(
        "the underlay's \(name) loses its address, and with it the routes that were added by hand: "
          + "add them again afterwards")
    }
    return found
  }
}

extension AttachRequest {
  /// Without the keys that change in place.
  fileprivate var withoutIdentity: AttachRequest {
    var request: AttachRequest = self
    request.names = nil
    request.labels = nil
    return request
  }
}
