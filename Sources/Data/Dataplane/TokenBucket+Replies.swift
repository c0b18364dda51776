// SPDX-License-Identifier: Apache-2.0

import Telemetry

extension TokenBucket {
  /// For ICMP errors and reports of heartbeats from unknown addresses, in CPU ticks.
  ///
  /// This keeps spoofed packets from causing reflection attacks or overloading the control plane.
  /// One token is added every 1 to 2 ms.
  static var forReplies: TokenBucket { TokenBucket(countMax: 64, interval: 1 << 22) }
}
