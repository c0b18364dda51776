// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Posix
internal import Waiting

/// A `resolv.conf` that is checked for changes when a query is forwarded. This detects edits,
/// replacement and symlink changes, and costs nothing when idle. While its disk stalls, the last
/// contents stay in effect.
struct ResolvConfWatcher {
  /// The minimum interval between checks.
  private static let pause = Duration.milliseconds(50)
  /// The read limit in bytes; the rest of the file is ignored.
  private static let lengthMax = 64 << 10

  private let path: String
  private let disk = BoundedCaller(milliseconds: 500)
  private var isMissing = false
  private var lastCheck: Duration?
  /// The last configuration read successfully, if any.
  private(set) var configuration: ParsedResolvConf?

  init(_ path: String) { self.path = path }

  enum PollResult {
    case nothing
    case change
    /// The file has become unreadable. The previous configuration stays in effect.
    case missing(String)
  }

  mutating func inspect(at now: Duration) -> PollResult {
    if let lastCheck, now - lastCheck < ResolvConfWatcher.pause { return .nothing }
    lastCheck = now
    let contents: [UInt8]?? = disk.call { [path] in try? Files.read(path, limit: Self.lengthMax) }
    guard let contents else { return .nothing }
    guard let bytes: [UInt8] = contents else {
      defer { isMissing = true }
      return isMissing
        ? .nothing
        : .missing(
          "\(path) cannot be read, so upstream DNS servers are unknown; create it or configure "
            + "another file")
    }
    let previous = isMissing ? nil : configuration
    isMissing = false
    configuration = ParsedResolvConf(bytes)
    return configuration == previous ? .nothing : .change
  }
}
