// SPDX-License-Identifier: Apache-2.0

import APICore
import ArgumentParser
import FoundationEssentials
import Inet

/// The `--netns` and `--pid` options.
struct NamespaceOptions: ParsableArguments {
  @Option(
    help: ArgumentHelp(
      "The container's network namespace.",
      discussion: """
        An absolute or relative path. A name without a slash means /run/netns/NAME, as in 'ip \
        netns'.
        """, valueName: "path"),
    transform: Self.absolute)
  var netns: String?

  @Option(help: ArgumentHelp("A process in the container's network namespace.", valueName: "n"))
  var pid: Int32?

  /// Parses positional addresses and, without `--netns` or `--pid`, a Docker container name.
  func read(
    _ words: [String], by address: (String) throws -> AddressArgument
  ) throws -> (addresses: [AddressArgument], container: String?) {
    var words = words
    let place = words.lastIndex { DockerName.isName($0) && IPv4Address($0) == nil }
    let container = netns == nil && pid == nil ? place.map { words.remove(at: $0) } : nil
    return (try words.map(address), container)
  }

  private static func absolute(_ path: String) -> String {
    if path.hasPrefix("/") || path.isEmpty { return path }
    if !path.contains("/") { return "/run/netns/\(path)" }
    let directory = FileManager.default.currentDirectoryPath
    return URL(fileURLWithPath: "\(directory)/\(path)").standardizedFileURL.path
  }
}

/// Argument parsers whose errors describe the accepted syntax.
enum ArgumentParsers {
  /// Parses a `net:` subnet or an already assigned address, whose prefix length is optional.
  static func heldOrSubnet(_ text: String) throws -> AddressArgument {
    if text.hasPrefix("net:") { return try address(text) }
    let bare: String = text.hasPrefix("ip:") ? String(text.dropFirst(3)) : text
    if let held = IPv4Address(bare) { return .address(IPv4Prefix(held, clamping: 32)) }
    if case .address(let prefix) = AddressArgument(text) { return .address(prefix) }
    throw validationError(text, accepted: "give one like 10.32.0.1/12")
  }

  /// Parses a static address or a subnet to allocate from.
  static func address(_ text: String) throws -> AddressArgument {
    guard let argument = AddressArgument(text) else {
      throw validationError(
        text,
        accepted: "give one like 10.32.0.1/12, or a subnet to allocate from, like net:10.32.0.0/12")
    }
    return argument
  }

  private static func validationError(_ text: String, accepted: String) -> ValidationError {
    let start = ["ip:", "net:"].first(where: text.hasPrefix) ?? ""
    return IPv4Address(String(text.dropFirst(start.count))) != nil
      ? ValidationError(
        "'\(text)' has no prefix length: give the subnet's as well, like \(text)/24")
      : ValidationError("'\(text)' is not an address with a prefix length: \(accepted)")
  }

  static func mac(_ text: String) throws -> MACAddress {
    guard let mac = MACAddress(text) else {
      throw ValidationError(
        "'\(text)' is not a MAC address: give six octets like 02:00:00:00:00:0a")
    }
    return mac
  }

  /// Converts a `RequestValidationError` to a usage error.
  static func check<Value>(_ validated: () throws(RequestValidationError) -> Value) throws {
    do {
      _ = try validated()
    } catch {
      throw ValidationError(error.description)
    }
  }
}
