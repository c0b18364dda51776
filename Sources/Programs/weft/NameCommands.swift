// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import DNSAPI
import Flows
import Glibc
import HostAPI
import IPAMAPI
import Inet

struct DNSAddCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "dns-add",
    abstract: "Add a DNS name for a container or an external host.",
    usage: "weft dns-add [--socket <path>] [<ip> ...] [<container>] [-h <name>]",
    discussion: """
      The name resolves on all hosts. A container's name is removed with the container; an \
      external host's name stays until 'weft dns-remove'. The addresses default to all of the \
      container's, and the name to that of its network namespace.

      EXAMPLES
        weft dns-add c1 -h db
        weft dns-add 10.32.0.7 c1 -h db.weave.local
        weft dns-add 192.0.2.7 -h printer

      \(ExitCodeHelp.section())
      """,
    helpNames: .long)

  @OptionGroup var names: DNSRecordArguments
  @OptionGroup var daemon: DaemonSocketOptions

  func validate() throws {
    guard names.hostname != nil || names.request.container != nil else {
      throw ValidationError("an external host needs a name: add -h <name>")
    }
  }

  func run() throws {
    _ = try daemon.call(API.addNames, names.request(resolvedBy: daemon.client))
  }
}

struct DNSRemoveCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "dns-remove",
    abstract: "Remove DNS names of a container or an external host.",
    usage: "weft dns-remove [--socket <path>] [<ip> ...] [<container>] [-h <name>]",
    discussion: """
      Removes the records that match all arguments. Only records added on this host can be removed.

      EXAMPLES
        weft dns-remove c1 -h db
        weft dns-remove c1
        weft dns-remove 192.0.2.7 -h printer

      \(ExitCodeHelp.section(success: "success, even if nothing matched"))
      """,
    helpNames: .long)

  @OptionGroup var names: DNSRecordArguments
  @OptionGroup var daemon: DaemonSocketOptions

  func run() throws {
    let report = try daemon.call(API.removeNames, names.request(resolvedBy: daemon.client))
    guard report.removed == 0 else { return }
    StandardError.write(
      "weft: no such name was added on this host; 'weft status dns' shows which host owns it")
    ContainerHints.show([names.request.container], daemon)
  }
}

struct DNSLookupCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "dns-lookup",
    abstract: "Print the addresses of a name, or the name of an address.",
    usage: "weft dns-lookup [--ipv6] [--socket <path>] <name>",
    discussion: """
      Prints one address per line, or nothing if the name does not exist. Only names registered \
      with Weft are resolved.

      EXAMPLES
        weft dns-lookup c1
        weft dns-lookup 10.32.0.1

      \(ExitCodeHelp.section(success: "success, even if nothing was found"))
      """)

  @Argument(help: ArgumentHelp("A name, with or without the domain, or an address."))
  var name: String

  @OptionGroup var families: AddressFamilyOptions
  @OptionGroup var daemon: DaemonSocketOptions

  func validate() throws {
    guard !name.isEmpty else { throw ValidationError("the name is empty: give one like c1") }
  }

  func run() throws {
    let embedded: IPv4Address? = IPv6Address(name).flatMap {
      (try? daemon.client.call(API.allocation))?.ipv6Prefix?.embedded(in: $0)
    }
    let lines: [String] = try daemon.call(API.lookUp, embedded?.description ?? name)
    for line in lines + ipv6Addresses(of: lines.compactMap { IPv4Address($0) }) { print(line) }
    if lines.isEmpty, StandardOutput.isTerminal { ContainerHints.show([name], daemon) }
  }

  private func ipv6Addresses(of addresses: [IPv4Address]) -> [String] {
    guard let prefix: ContainerIPv6Prefix = families.prefix(daemon) else { return [] }
    let external: [IPv4Address] = ((try? daemon.client.call(API.names))?.entries ?? [])
      .filter { Owner($0.container) == .external }.map(\.address)
    return addresses.filter { !external.contains($0) }.map { "\(prefix.address(of: $0))" }
  }
}

/// Weave Net's DNS record arguments: `[<ip> ...] [<container>] [-h <name>]`.
struct DNSRecordArguments: ParsableArguments {
  @Argument(
    help: ArgumentHelp(
      "Addresses, followed by a container's name or ID.",
      valueName: "ip-or-container"))
  var places: [String] = []

  @Option(
    name: [.customShort("h"), .customLong("hostname")],
    help: ArgumentHelp("The name, with or without the domain.", valueName: "name"))
  var hostname: String?

  var request: DNSRecordRequest {
    let addresses = places.prefix { IPv4Address($0) != nil }.compactMap { IPv4Address($0) }
    return DNSRecordRequest(
      hostname: hostname, container: places.dropFirst(addresses.count).first,
      addresses: addresses)
  }

  /// Replaces a DNS name or pod by the namespace. weftd resolves Docker's names and IDs.
  func request(resolvedBy client: APIClient) -> DNSRecordRequest {
    var resolved: DNSRecordRequest = request
    guard let word: String = resolved.container, resolved.addresses.isEmpty,
      let found = ContainerIndex(client).attachmentOutsideDocker(called: word),
      found.process == nil, word != ContainerNamespace.label(found.netns),
      (try? client.call(API.names))?.entries?.contains(where: { $0.container == word }) == false
    else { return resolved }
    resolved.container = found.netns
    return resolved
  }

  func validate() throws {
    let request = request
    if let word = request.container, word.contains("::") || word.count(where: { $0 == "." }) == 3,
      word.allSatisfy({ $0.isHexDigit || ".:/".contains($0) })
    {
      throw ValidationError("'\(word)' is not an IPv4 address like 192.0.2.7")
    }
    guard places.count <= request.addresses.count + 1 else {
      throw ValidationError(
        "'\(places[request.addresses.count + 1])' comes after the container: put addresses first"
      )
    }
    try ArgumentParsers.check(request.check)
  }
}
