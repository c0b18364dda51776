// SPDX-License-Identifier: Apache-2.0

import Inet
import Mesh
import MeshTestSupport

/// Fault injection.
extension World {
  /// Stops the process, resetting its connections.
  func stop(_ number: Int) {
    let ends = hosts[number].ends.sorted { $0.key.number < $1.key.number }.map(\.value)
    for end in ends {
      shut(end)
      reset(end.other)
    }
    leave(number, .stopped)
  }

  /// Powers the host off without notifying its peers.
  func darken(_ number: Int) {
    for end in hosts[number].ends.values { network.sessions[end.session][end.side].isOpen = false }
    leave(number, .dark)
  }

  private func leave(_ number: Int, _ life: Life) {
    hosts[number].life = life
    hosts[number].incarnation += 1
    hosts[number].ends = [:]
    hosts[number].dialing = []
    hosts[number].live = []
    hosts[number].deadlineAt = nil
    hosts[number].backlog = nil
    hosts[number].established = []
    hosts[number].version = 0
    directories[number] = nil
  }

  /// Restarts the peer with a new UID.
  func start(_ number: Int, connectedTo others: [Int]) {
    hosts[number].options.uid = random.next() | 1
    hosts[number].machine = machine(hosts[number].options)
    hosts[number].tally = Tally(own: hosts[number].options.name)
    hosts[number].life = .up
    connect(number, to: others)
  }

  /// Partitions the network; `part` maps each host to its partition.
  func divide(_ part: (Int) -> Int) {
    for number in hosts.indices { conditions.parts[number] = part(number) }
  }

  func heal() {
    conditions.parts = [:]
    unstick()
  }

  /// Advances a host's clock, as after a suspend.
  func leap(_ number: Int, by duration: Duration) {
    hosts[number].clockLead += duration
    give(.deadline, to: number)
  }

  /// Pauses a host and queues its inputs.
  func stall(_ number: Int, for duration: Duration) {
    guard hosts[number].backlog == nil else { return }
    hosts[number].backlog = []
    schedule(
      .wakeUp(host: number, incarnation: hosts[number].incarnation), after: duration)
  }

  func wakeUp(_ number: Int) {
    guard let backlog = hosts[number].backlog else { return }
    hosts[number].backlog = nil
    // Timers may fire before or after the queued inputs.
    let isClockFirst = chance(of10000: 5000)
    if isClockFirst { give(.deadline, to: number) }
    for input in backlog { give(input, to: number) }
    give(.deadline, to: number)
  }
}
