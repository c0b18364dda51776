// SPDX-License-Identifier: Apache-2.0

/// One of a port's queues that a worker polls.
package struct PolledQueueReport: Codable, Sendable, Equatable {
  /// The queue's number in its port.
  package var queue: UInt32
  /// The `index` of its worker.
  package var worker: UInt32
  /// The queue's share of that worker's time in about the last second, from 0 to 100.
  package var loadPercent: Double
  /// False if the queue is bound to its worker.
  package var isMovable: Bool

  package init(queue: UInt32, worker: UInt32, loadPercent: Double, isMovable: Bool) {
    self.queue = queue
    self.worker = worker
    self.loadPercent = percentage(loadPercent)
    self.isMovable = isMovable
  }

  private enum CodingKeys: String, CodingKey {
    case queue, worker
    case loadPercent = "load_percent"
    case isMovable = "movable"
  }
}

extension TextReport {
  package static func polledQueues(
    of ports: [PortReport], names: DisplayNames = DisplayNames()
  ) -> TextTable {
    var table = TextTable(columns: [
      ("INTERFACE", .left), ("QUEUE", .right), ("WORKER", .right), ("LOAD", .right),
      ("PLACEMENT", .left),
    ])
    for port in ports {
      for queue in port.polledQueues ?? [] {
        table.append([
          names.naming(port), "\(queue.queue)", "\(queue.worker)",
          "\(queue.loadPercent) %", queue.isMovable ? "by load" : "fixed",
        ])
      }
    }
    return table
  }
}
