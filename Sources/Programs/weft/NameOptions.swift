// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Inet
import Reports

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
