// SPDX-License-Identifier: Apache-2.0

internal import DNS

/// The file that names other servers, looked at whenever they are needed.
///
/// That notices any change, whether the file is written to, replaced or reached through links, and
/// costs nothing while nobody asks.
struct ResolverFile {
  /// Time between two looks.
  private static let pause = Duration.milliseconds(50)
  /// Bytes that are read; the rest of a longer file does not count.
  private static let lengthMax = 64 << 10

  private let path: String
  private var state: FileState?
  private var isMissing = false
  private var lastCheck: Duration?
  /// What it said when it could last be read; nil if it never could.
  private(set) var configuration: ResolverConfiguration?

  init(_ path: String) { self.path = path }

  /// What a look found.
  enum PollResult {
    /// Nothing else than before.
    case nothing
    /// Another content.
    case change
    /// For the first time that it cannot be read; what it said before goes on.
    case missing(String)
  }

  mutating func inspect(at now: Duration) -> PollResult {
    if let lastCheck, now - lastCheck < ResolverFile.pause { return .nothing }
    lastCheck = now
    let current = FileState(path)
    // A file that was just written may be written again within the same tick of its clock.
    if let current, current == state, !current.isFresh { return .nothing }
    guard let current, let bytes = readFile(path, limit: ResolverFile.lengthMax) else {
      defer { isMissing = true }
      state = nil
      return isMissing
        ? .nothing
        : .missing(
          "\(path) cannot be read, so upstream DNS servers are unknown; create it or configure "
            + "another file")
    }
    let former = isMissing ? nil : configuration
    (state, isMissing) = (current, false)
    configuration = ResolverConfiguration(bytes)
    return configuration == former ? .nothing : .change
  }
}
