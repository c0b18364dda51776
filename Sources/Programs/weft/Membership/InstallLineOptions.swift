// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Posix

/// The options with which `weft invite` prints a shell line that installs Weft and joins.
struct InstallLineOptions: ParsableArguments {
  @Flag(help: "Print a whole line for root's shell on the new host, which installs Weft and joins.")
  var install: Bool = false

  @Option(
    help: ArgumentHelp(
      "The published release to install; by default the one that this Weft came from. Implies "
        + "--install.", valueName: "url"))
  var installFrom: String?

  func validate() throws {
    guard let installFrom, !Self.isSafe(installFrom) else { return }
    throw ValidationError(
      "give --install-from as https://HOST/PATH, of letters, digits and \(Self.punctuation)")
  }

  /// Returns the URL of `install.sh`, or nil if only the token is wanted.
  func scriptURL() throws -> String? {
    guard install || installFrom != nil else { return nil }
    let url: String = try installFrom ?? Self.ownRelease()
    if url.hasSuffix("/install.sh") { return url }
    return url + (url.hasSuffix("/") ? "install.sh" : "/install.sh")
  }

  /// `echo` is built into every shell, so no process has the token as an argument. The leading
  /// space keeps the line out of the history of shells that are set up for that. In a pipe,
  /// a failed download would count as a successful installation.
  static func line(scriptURL: String, token: String) -> String {
    " script=$(curl -fsSL \(scriptURL)) && sh -c \"$script\" && echo '\(token)' | weft join"
  }

  /// Reads the URL that `packaging/stage` has installed.
  private static func ownRelease() throws -> String {
    let program: String = Files.linkTarget(of: "/proc/self/exe") ?? ""
    let folders: [Substring] = program.split(separator: "/").dropLast(2) + ["share", "weft"]
    let path: String = "/\(folders.joined(separator: "/"))/release-url"
    guard let bytes = try FileIO.read(path) else {
      throw LaunchFailure("this Weft is not from a published release: name one with --install-from")
    }
    let url = String(decoding: bytes.prefix { $0 != UInt8(ascii: "\n") }, as: UTF8.self)
    guard isSafe(url) else {
      throw LaunchFailure("\(path) has no valid URL: name the release with --install-from")
    }
    return url
  }

  private static let punctuation: String = "-._~:/%+"

  /// Whether a shell and curl take the URL literally.
  private static func isSafe(_ url: String) -> Bool {
    ["https://", "http://"].contains { url.hasPrefix($0) && url != $0 }
      && url.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || punctuation.contains($0)) }
  }
}
