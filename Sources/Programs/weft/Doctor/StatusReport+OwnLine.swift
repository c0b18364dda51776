// SPDX-License-Identifier: Apache-2.0

import HostAPI
import MeshAPI
import StatusAPI

extension StatusReport {
  /// weftd advises on each path alone. If no host answers at all, the cause may be on this one.
  var consideringOwnLine: StatusReport {
    guard var paths: [PeerPathReport] = mesh?.paths, mesh?.peers == 1,
      mesh?.membership?.state != .removed, mesh?.membership?.refusal == nil,
      mesh?.membership?.duplicate != true
    else { return self }
    let isDown: Bool = underlay.state == .down || underlay.state == .missing
    for index in paths.indices where paths[index].path.kind == .unreachable {
      paths[index].path.advice =
        isDown
        ? "this host's \(underlay.interface ?? "interface") is \(underlay.state.rawValue)"
        : paths[index].path.advice.map { "\($0); no peer answers, so this host may be offline" }
    }
    var report: StatusReport = self
    report.mesh?.paths = paths
    return report
  }
}
