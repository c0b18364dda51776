// SPDX-License-Identifier: Apache-2.0

import Inet

extension DialScheduler {
  /// Returns the status of all dial targets that are not connected.
  func report(
    _ view: MeshState, omitting omitted: Set<UnderlaySocketAddress> = [], now: MeshInstant
  ) -> [MeshReport.Connection] {
    let names = targets.filter(\.addresses.isEmpty).map { target in
      var line = MeshReport.Connection(address: target.text, isOutbound: true, state: .failed)
      line.problem = "the name does not resolve yet; retrying"
      return line
    }
    let addresses = candidates.sorted { Self.precedes($0.key, $1.key) }.compactMap {
      omitted.contains($0.key) ? nil : line($0.key, $0.value, view, now: now)
    }
    return names + addresses
  }

  private func line(
    _ address: UnderlaySocketAddress, _ candidate: Candidate, _ view: MeshState, now: MeshInstant
  ) -> MeshReport.Connection? {
    var line = MeshReport.Connection(
      address: address.description, isOutbound: true, state: .waiting)
    line.problem = candidate.problem ?? ""
    line.isSelf = ownAddresses.contains(address) && !line.problem.isEmpty
    switch candidate.phase {
    case .connected: return nil
    case .dialing:
      line.state = candidate.problem == nil ? .connecting : .retrying
    case .waiting(let until):
      // The peer is already listed under its other connection.
      if let peer = candidate.peer, view.connected[peer] != nil { return nil }
      if until != nil, view.room <= dialingCount {
        line.state = .suspended
        line.problem = "the connection limit is reached"
      } else {
        line.state = candidate.problem == nil ? .waiting : .failed
        line.retryAfter = until.map { max(.zero, now.duration(to: $0)) }
      }
    }
    return line
  }
}
