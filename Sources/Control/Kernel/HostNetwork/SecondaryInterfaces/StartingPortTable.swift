// SPDX-License-Identifier: Apache-2.0

internal import Nftables

/// Blocks Docker's new bridge ports while it is unknown which belongs to a restricted container.
///
/// The block outlasts a crash of weftd: that container may be on any bridge, with any address.
enum StartingPortTable {
  static let table = NFTTable(.bridge, "weft_starting")
  private static let portPrefix: String = "veth"

  static func isRunning(_ link: Link) -> Bool { link.name.hasPrefix(portPrefix) && link.hasCarrier }

  static func contents(except running: Set<String>) -> NFTContents {
    var builder = PolicyTableBuilder()
    let set = NFTSet("running", key: [.inputInterface])
    builder.add(set, running.map { NFTElement([.name($0)]) })
    let chains: [(String, NFTHook, NFTField)] = [
      ("prerouting", .prerouting, .inputInterface), ("postrouting", .postrouting, .outputInterface),
    ]
    for (name, hook, port) in chains {
      let drops: [NFTRule] = [NFTFamily.ip, .ip6].map {
        NFTRule(.match(port, .name("\(portPrefix)*")), .ipVersion($0), .drop)
      }
      let exemptions: [NFTRule] = [
        NFTRule(.lookup([port], in: set.name), .accept), PolicyTableBuilder.discovery.then(.accept),
      ]
      builder.add(NFTChain(name, .filter(hook, priority: -210), rules: exemptions + drops))
    }
    return builder.contents
  }
}
