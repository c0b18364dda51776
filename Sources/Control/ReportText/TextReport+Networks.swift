// SPDX-License-Identifier: Apache-2.0

internal import Inet
package import Reports

extension TextReport {
  /// `weft networks`.
  package static func text(networks: [NetworkReport]) -> String {
    var table = TextTable(columns: ["NETWORK", "SUBNET", "STATE", "HOSTS"].map { ($0, .left) })
    for one in networks {
      table.append([
        one.name, "\(one.subnet)", one.state.rawValue, one.hosts.joined(separator: ", "),
      ])
    }
    return lines(table.lines())
  }
}
