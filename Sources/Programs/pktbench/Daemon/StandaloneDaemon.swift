// SPDX-License-Identifier: Apache-2.0

import Foundation

/// A `weftd` that is alone in its mesh, and answers for names at its loopback address.
enum StandaloneDaemon {
  /// What a daemon with many entries is compared with: one with `fewCount`.
  static let few: String = "few"
  static let fewCount: Int = 1000

  static func start(in run: ScenarioRun) throws -> LabDaemon {
    let hosts = try TwoHostTopology("weftd", mtu: 1450)
    try hosts.addressWires()
    run.atEnd { extendLifetime(hosts) }
    // It asks no other server.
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
      .init(sections: sections), on: 0, of: hosts, core: try BenchmarkCores.available().worker,
      in: run)
  }
}

extension LabDaemon {
  /// Its successor, with a row in its store for each of the numbers, which `values` calls `n`.
  ///
  /// A request for each of 100,000 would take a minute.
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
