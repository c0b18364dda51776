// SPDX-License-Identifier: Apache-2.0

import Posix

/// The arguments of a Docker daemon, whose API does not report them.
package struct DockerdCommandLine: Sendable {
  package let words: [String]

  package init(_ words: [String]) { self.words = words }

  /// Returns nil unless the PID file names a running dockerd.
  package init?(pidFile: String) {
    func text(_ path: String) -> String { Files.text(path, limit: .max) ?? "" }
    guard let process = Int32(text(pidFile).prefix(while: \.isNumber)) else { return nil }
    words = text("/proc/\(process)/cmdline").split { $0 == "\0" }.map(String.init)
    guard words.first?.hasSuffix("dockerd") == true else { return nil }
  }

  /// Returns the value of each `--flag value` and `--flag=value`.
  package func values(of flag: String) -> [String] {
    zip(words, words.dropFirst() + [""]).compactMap { word, next in
      word == flag
        ? next : word.hasPrefix(flag + "=") ? String(word.dropFirst(flag.count + 1)) : nil
    }
  }
}
