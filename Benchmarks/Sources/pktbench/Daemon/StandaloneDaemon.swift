// SPDX-License-Identifier: Apache-2.0

import Foundation
import Workloads

/// Starts a `weftd` without peers that serves DNS on its loopback address.
enum StandaloneDaemon {
  /// The name of the baseline competitor: a daemon with only `fewCount` entries.
  static let few: String = "few"
  static let fewCount: Int = 1000

  static func start(in run: ScenarioRun) throws -> LabDaemon {
    let hosts = try TwoHostTopology("weftd", mtu: 1450)
    try hosts.addressWires()
    run.atEnd { extendLifetime(hosts) }
    // A dummy upstream server that is never queried.
    let resolvers: String = try run.makeDirectory() + "/resolv.conf"
    try Data("nameserver 192.0.2.53\n".utf8).write(to: URL(filePath: resolvers))
    let sections: String = """
      [ipam]
      host_count = 1
      [dns]
      addresses = ["127.0.0.1"]
      resolv_conf = "\(resolvers)"
      """
    return try LabDaemon(
      .init(sections: sections), on: 0, of: hosts, cores: [try BenchmarkCores.available().worker],
      in: run)
  }
}

extension LabDaemon {
  /// Restarts the daemon after inserting a row into its store for each number, which the SQL in
  /// `values` can refer to as `n`. Adding 100,000 entries through the API would take a minute.
  func restarted(
    adding values: String, to table: String, for numbers: Range<Int>
  ) throws
    -> LabDaemon
  {
    try stop(by: SIGTERM)
    try Database(path: storePath).run(
      """
      WITH RECURSIVE numbers(n) AS (
        SELECT \(numbers.lowerBound) UNION ALL SELECT n + 1 FROM numbers
        WHERE n + 1 < \(numbers.upperBound))
      INSERT INTO \(table) SELECT \(values) FROM numbers
      """)
    return try LabDaemon(succeeding: self)
  }
}
