// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Inet
import Reports

/// `weft dns-add`.
struct AddName: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "dns-add",
    abstract: "Give a container, or another machine, a name.",
    usage: "weft dns-add [--socket <path>] [<ip> ...] [<container>] [-h <name>]",
    discussion: """
      Containers of all hosts find it by the name then. It goes with the container; that of a \
      machine which is none stays until it is removed. Without addresses the name is for all that \
      the container has; without a name it is that of its network namespace.

      EXAMPLES
        weft dns-add c1 -h db
        weft dns-add 10.32.0.7 c1 -h db.weave.local
        weft dns-add 192.0.2.7 -h printer

      EXIT CODES
        0     it has the name
        1     weftd refused or failed
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """,
    helpNames: .long)

  @OptionGroup var names: NameOptions
  @OptionGroup var daemon: SocketOptions

  func validate() throws {
    guard names.hostname != nil || names.request.container != nil else {
      throw ValidationError("a machine that is no container needs a name: give -h <name>")
    }
  }

  func run() throws {
    _ = try daemon.call(API.addNames, names.request)
  }
}

/// `weft dns-remove`.
struct RemoveName: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "dns-remove",
    abstract: "Take names from a container, or another machine.",
    usage: "weft dns-remove [--socket <path>] [<ip> ...] [<container>] [-h <name>]",
    discussion: """
      Takes what fits all that is given. Only names that were given on this host can be taken.

      EXAMPLES
        weft dns-remove c1 -h db
        weft dns-remove c1
        weft dns-remove 192.0.2.7 -h printer

      EXIT CODES
        0     this host gives no such name any more
        1     weftd refused or failed
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """,
    helpNames: .long)

  @OptionGroup var names: NameOptions
  @OptionGroup var daemon: SocketOptions

  func run() throws {
    let report = try daemon.call(API.removeNames, names.request)
    guard report.removed == 0 else { return }
    StandardError.write("weft: this host gave no such name; 'weft status dns' says which one did")
  }
}

/// `weft dns-lookup`.
struct LookUpName: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "dns-lookup",
    abstract: "Print the addresses of a name, or the name of an address.",
    usage: "weft dns-lookup [--socket <path>] <name>",
    discussion: """
      Prints a line for each address, and nothing if there is no such name. It knows the names of \
      containers and no others.

      EXAMPLES
        weft dns-lookup c1
        weft dns-lookup 10.32.0.1

      EXIT CODES
        0     printed, be it nothing
        1     weftd refused or failed
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """)

  @Argument(help: ArgumentHelp("A name, with or without the domain, or an address."))
  var name: String

  @OptionGroup var daemon: SocketOptions

  func validate() throws {
    guard !name.isEmpty else { throw ValidationError("the name is empty: give one like c1") }
  }

  func run() throws {
    let lines = try daemon.call(API.lookUp, name)
    for line in lines { print(line) }
  }
}

/// Which names a command is about: `[<ip> ...] [<container>] [-h <name>]`, as with Weave.
struct NameOptions: ParsableArguments {
  @Argument(
    help: ArgumentHelp(
      "Addresses, then a container: its identifier, or the name of its network namespace.",
      valueName: "ip-or-container"))
  var places: [String] = []

  @Option(
    name: [.customShort("h"), .customLong("hostname")],
    help: ArgumentHelp("The name, with or without the domain.", valueName: "name"))
  var hostname: String?

  /// What the command line says.
  var request: NameRequest {
    let addresses = places.prefix { IPv4Address($0) != nil }.compactMap { IPv4Address($0) }
    return NameRequest(
      hostname: hostname, container: places.dropFirst(addresses.count).first,
      addresses: addresses)
  }

  /// Refuses what stands where no argument can.
  func validate() throws {
    let request = request
    if let word = request.container, word.contains("::") || word.count(where: { $0 == "." }) == 3,
      word.allSatisfy({ $0.isHexDigit || ".:/".contains($0) })
    {
      throw ValidationError("'\(word)' is no address of IPv4: give one like 192.0.2.7")
    }
    guard places.count <= request.addresses.count + 1 else {
      throw ValidationError(
        "'\(places[request.addresses.count + 1])' stands behind the container: give addresses first"
      )
    }
    try Reading.check(request.check)
  }
}
