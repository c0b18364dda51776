// SPDX-License-Identifier: Apache-2.0

import Glibc

/// A weftd that runs as a child, so that this process can undo a failed move.
struct DaemonProcess {
  private let process: pid_t

  static func command(_ settings: Settings) -> [String] {
    ["weftd", "--config", settings.daemonFile, "--rolling"]
  }

  init(_ settings: Settings) throws(KubeError) {
    // Less than a pod's default grace period.
    SystemCalls.delayEndOnSignals(bySeconds: 25)
    let environment: [String] = settings.readyFile.map { ["WEFT_READY_FILE=\($0)"] } ?? []
    process = try SystemCalls.start(Self.command(settings), environment: environment)
  }

  /// Returns the exit code if weftd has ended, after which no method may be called. Stops weftd
  /// first if this process was told to end.
  func poll() -> Int32? {
    guard !SystemCalls.isEnding else { return SystemCalls.end(process) ? 0 : 1 }
    return SystemCalls.exitCode(of: process)
  }

  /// Also ends a weftd that hangs.
  func kill() { _ = SystemCalls.end(process, signal: SIGKILL) }

  /// Waits for the end of weftd, and returns its exit code.
  func supervise() -> Int32 {
    while true {
      if let code: Int32 = poll() { return code }
      SystemCalls.sleep(.milliseconds(250))
    }
  }
}
