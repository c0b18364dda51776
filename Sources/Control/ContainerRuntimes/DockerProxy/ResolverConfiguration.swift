// SPDX-License-Identifier: Apache-2.0

import ContainerRuntimeAPI
import FoundationEssentials
import Posix

/// The lines of a resolv.conf that steer a container's resolver library.
package struct ResolverConfiguration {
  package private(set) var searchDomains: [String] = []
  private(set) var options: [String] = []

  init(text: String) {
    for line in text.split(whereSeparator: \.isNewline) {
      let words: [String] = line.split(whereSeparator: \.isWhitespace).map(String.init)
      switch words.first {
      case "search", "domain": searchDomains = Array(words.dropFirst())
      case "options": options += words.dropFirst()
      default: break
      }
    }
  }

  /// A file that cannot be read counts as empty, as it does for resolver libraries.
  package init(path: String) {
    let bytes: [UInt8] = (try? Files.read(path, limit: 1 << 16)) ?? []
    self.init(text: String(decoding: bytes, as: UTF8.self))
  }
}

extension ProxySettings {
  /// The options that Docker gives to a container without `--dns-option`: its own, or the host's.
  var defaultResolverOptions: [String] {
    let folder: String = URL(filePath: engineSocket).deletingLastPathComponent().path
    let commandLine = DockerdCommandLine(pidFile: "\(folder)/docker.pid")
    let path: String = commandLine?.values(of: "--config-file").last ?? engineSettings
    // Docker does not start with an invalid file.
    let file: JSONValue = (try? JSONValue(file: path)) ?? .null
    let own: [String] =
      (commandLine?.values(of: "--dns-opt") ?? []) + file["dns-opts"].elements.compactMap(\.string)
    return own.isEmpty ? ResolverConfiguration(path: "/etc/resolv.conf").options : own
  }
}
