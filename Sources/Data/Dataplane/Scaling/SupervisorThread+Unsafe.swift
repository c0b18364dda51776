// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Glibc

/// The thread of an engine's `WorkerSupervisor`.
///
/// Proof of safety: this object is retained for the thread and released by it. Only the thread uses
/// `supervisor` and `engine`, and `stop` is called once.
@safe
final class SupervisorThread: @unchecked Sendable {
  private weak var engine: Engine?
  private var supervisor: WorkerSupervisor
  private let stopEvent: CInt
  private var thread: UInt64 = 0

  init(_ engine: Engine) throws(EngineFailure) {
    let event: CInt = clinux_event()
    guard event >= 0 else { throw .event(number: -event) }
    self.engine = engine
    (supervisor, stopEvent) = (WorkerSupervisor(cores: engine.options.usableCores), event)
    let context = unsafe Unmanaged.passRetained(self)
    let result: CInt = unsafe clinux_start_thread(
      "weft-supervisor", &thread,
      { context in
        guard let context = unsafe context else { return }
        unsafe Unmanaged<SupervisorThread>.fromOpaque(context).takeRetainedValue().run()
      }, context.toOpaque())
    guard result == 0 else {
      unsafe context.release()
      throw .thread(for: "the workers' supervisor", number: -result)
    }
  }

  deinit { close(stopEvent) }

  func stop() {
    signal(stopEvent)
    clinux_join_thread(thread)
  }

  private func run() {
    var waiting = pollfd(fd: stopEvent, events: Int16(POLLIN), revents: 0)
    while let delay: CInt = engine.map({ supervisor.step($0) }),
      unsafe poll(&waiting, 1, delay) <= 0
    {}
    supervisor.finish()
  }
}
