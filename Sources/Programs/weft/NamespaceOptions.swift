// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import Inet
import Reports

/// Which container a command is about.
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

  /// Reads arguments: addresses and, unless an option says which container it is, one of Docker.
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

/// Readers for arguments, with errors that say what is accepted.
enum ArgumentParsers {
  /// An address, also behind `ip:`.
  static func prefix(_ text: String) throws -> IPv4Prefix {
    if case .address(let prefix) = AddressArgument(text) { return prefix }
    throw validationError(text, accepted: "give one like 10.32.0.1/12")
  }

  /// An address that somebody has, of which the prefix length does not matter.
  static func held(_ text: String) throws -> IPv4Prefix {
    let address = text.hasPrefix("ip:") ? String(text.dropFirst(3)) : text
    return try IPv4Address(address).map { IPv4Prefix($0, clamping: 32) } ?? prefix(text)
  }

  /// The same, or the subnet of such an address.
  static func heldOrSubnet(_ text: String) throws -> AddressArgument {
    text.hasPrefix("net:") ? try address(text) : .address(try held(text))
  }

  /// An address, or a subnet to get one of.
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

  /// Lets a mistake in a request be one of the command line.
  static func check<Value>(_ validated: () throws(RequestError) -> Value) throws {
    do {
      _ = try validated()
    } catch {
      throw ValidationError(error.description)
    }
  }
}
