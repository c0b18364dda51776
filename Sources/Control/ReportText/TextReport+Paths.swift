// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Reports

extension TextReport {
  private static let pathCountMax: Int = 10

  /// The paths in `weft status`, beginning with those that could be better.
  static func paths(_ paths: [PeerPathReport]) -> [(String, String)] {
    let sorted: [PeerPathReport] = paths.sorted { $0.peer.nickname < $1.peer.nickname }
    var texts: [String] =
      (sorted.filter { $0.path.kind != .direct } + sorted.filter { $0.path.kind == .direct })
      .prefix(pathCountMax).map(line)
    if paths.count > texts.count {
      texts.append("and \(paths.count - texts.count) more: see 'weft status connections'")
    }
    return texts.enumerated().map { ($0 == 0 ? "Paths" : "", $1) }
  }

  static func roundTrip(of path: PathReport) -> String? {
    path.roundTripMilliseconds.map { "\(max(1, ($0 * 10).rounded()) / 10) ms" }
  }

  private static func line(of report: PeerPathReport) -> String {
    func title(_ peer: PeerReference) -> String {
      peer.nickname.isEmpty ? peer.name.description : peer.nickname
    }
    let path: PathReport = report.path
    let kind: String =
      switch path.kind {
      case .direct: "direct"
      case .relayed: "relayed by \(report.via.map(title) ?? "another host")"
      case .tcp: "over TCP"
      case .unreachable: "no path"
      }
    let facts: [String?] = [kind, roundTrip(of: path), path.mtu.map { "MTU \($0)" }]
    return "\(title(report.peer)): " + facts.compactMap(\.self).joined(separator: ", ")
      + (path.advice.map { "; \($0)" } ?? "")
  }
}
