// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Synchronization

/// Formats dates for HTTP headers (RFC 9110, section 5.6.7).
enum HTTPDate {
  private static let weekdays = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"]
  private static let months = [
    "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
  ]

  private static let last: Mutex<(second: Double, text: String)> = Mutex((.nan, ""))

  /// Like `text(of:)`, but caches the result for each second.
  static func cachedText(of moment: Date) -> String {
    let second: Double = moment.timeIntervalSince1970.rounded(.down)
    return last.withLock { last in
      if last.second != second { last = (second, text(of: moment)) }
      return last.text
    }
  }

  /// Such as `Sun, 06 Nov 1994 08:49:37 GMT`.
  static func text(of moment: Date) -> String {
    let iso = moment.formatted(.iso8601)
    let days = Int((moment.timeIntervalSince1970 / 86_400).rounded(.down))
    // The first of January 1970 was a Thursday.
    let weekday = weekdays[((days + 4) % 7 + 7) % 7]
    let parts = iso.split { "-T:Z".contains($0) }
    guard parts.count == 6, let month = Int(parts[1]), months.indices ~= month - 1 else {
      return iso
    }
    return "\(weekday), \(parts[2]) \(months[month - 1]) \(parts[0])"
      + " \(parts[3]):\(parts[4]):\(parts[5]) GMT"
  }
}
