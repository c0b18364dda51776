// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Watching

extension Engine {
  /// Has every worker record this from now on, and nothing else.
  ///
  /// A worker that does not answer does so once it goes on.
  public func watch(_ watch: Watch) throws(EngineFailure) {
    var failure: EngineFailure?
    for (index, host) in hosts.enumerated() {
      host.ends.watch.post(watch, for: index)
      do throws(EngineFailure) {
        try host.command(WorkerCommand(.watch))
        host.ends.watch.forgetEarlier()
      } catch {
        failure = error
      }
    }
    if let failure { throw failure }
  }
}
