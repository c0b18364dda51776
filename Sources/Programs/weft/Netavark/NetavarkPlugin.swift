// SPDX-License-Identifier: Apache-2.0

// The netavark plugin (API version 1.0.0) for Podman. netavark runs the binary named after the
// network's driver, so `weft` is symlinked into its plugin directory.
//
// `NetavarkPlugin` dispatches the calls. `NetavarkNetwork` is a network definition, and
// `NetavarkEndpoint` one container's attachment.

import APIClient
import APICore
import FoundationEssentials
import Glibc
import Posix

/// The netavark plugin commands, which exchange JSON over standard input and output.
enum NetavarkPlugin {
  /// Runs the command and exits if the arguments are a netavark call; otherwise returns.
  static func answer(_ words: [String]) {
    do {
      switch (words.first, words.count) {
      case ("info", 1):
        write(.object(["version": .text(Version.text), "api_version": .text("1.0.0")]))
      case ("create", 1): write(try NetavarkNetwork.create(input()))
      // Without a namespace argument, this is Weave Net's `setup` command.
      case ("setup", 2) where !words[1].hasPrefix("-"):
        write(try NetavarkEndpoint(input(), in: words[1]).setUp())
      case ("teardown", 2): try NetavarkEndpoint.tearDown(input(), in: words[1])
      default: return
      }
      exit(0)
    } catch {
      var text: String = "\(error)"
      if case APIClientError.permissionDenied(let path) = error {
        text = "no permission to open \(path): Weft networks require rootful podman"
      }
      write(.object(["error": .text(TerminalSanitiser.line(text))]))
      exit(1)
    }
  }

  private static func input() throws -> JSONValue {
    let accepted = "'weft' to podman as a driver: podman network create -d weft -o name=NAME NAME"
    guard isatty(STDIN_FILENO) == 0 else {
      throw RequestValidationError("this command is for podman and netavark", accepted: accepted)
    }
    guard let bytes = try? FileIO.rest(of: .duplicating(STDIN_FILENO)),
      let value = try? JSONCoding.decode(JSONValue.self, from: Data(bytes)), case .object = value
    else {
      throw RequestValidationError(
        "standard input is not a JSON object of at most 2 MiB", accepted: accepted)
    }
    return value
  }

  private static func write(_ value: JSONValue) {
    print(String(decoding: (try? JSONCoding.compact(value)) ?? Data(), as: UTF8.self))
  }
}

extension JSONValue {
  /// The members of an object that are strings.
  var texts: [String: String] {
    if case .object(let members) = self { members.compactMapValues(\.string) } else { [:] }
  }

  /// Parses a string value; nil if it is null or empty.
  func read<Value: LosslessStringConvertible>(
    _ subject: String, like example: String
  ) throws(RequestValidationError) -> Value? {
    guard self != .null, string != "" else { return nil }
    guard let value = string.flatMap({ Value($0) }) else {
      throw RequestValidationError(
        "\(subject) is '\((string ?? "no text").prefix(64))'", accepted: example)
    }
    return value
  }
}
