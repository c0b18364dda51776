// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Nftables

/// Blocks Docker's new bridge ports while it is unknown which belongs to a restricted container.
///
/// The kernel ends the block by itself, in case weftd crashes. Only the subnets of the gateway
/// bridge, the way out of Weft's networks, stay blocked for new ports.
enum StartingPortTable {
  static let table = NFTTable(.bridge, "weft_starting")
  static let gatewayBridge: String = "docker_gwbridge"
  private static let timeoutSeconds: UInt32 = 60
  private static let portPrefix: String = "veth"

  static func isRunning(_ link: Link) -> Bool { link.name.hasPrefix(portPrefix) && link.hasCarrier }

  static func builder(except running: Set<String>, gateways: [UnderlayPrefix]) -> PolicyTableBuilder
  {
    var builder = PolicyTableBuilder()
    let set = NFTSet("running", key: [.inputInterface])
    builder.add(set, running.sorted().map { NFTElement([.name($0)]) })
    let blocked = NFTSet("blocked_protocols", key: [.etherType], kind: .dynamic)
    var elements: [NFTElement] = []
    for etherType: UInt32 in [0x0800, 0x86DD] {
      var element = NFTElement([.number(etherType)])
      element.timeoutSeconds = timeoutSeconds
      elements.append(element)
    }
    builder.add(blocked, elements)
    let chains: [(String, NFTHook, NFTField)] = [
      ("prerouting", .prerouting, .inputInterface), ("postrouting", .postrouting, .outputInterface),
    ]
    for (name, hook, port) in chains {
      let isNew = NFTRule(.match(port, .name("\(portPrefix)*")))
      let container: NFTField = hook == .prerouting ? .source : .destination
      var drops: [NFTRule] = [isNew.then(.lookup([.etherType], in: blocked.name), .drop)]
      for gateway in gateways {
        let subnet: NFTValue =
          gateway.ipv4.map(NFTValue.prefix)
          ?? .prefix6(IPv6Prefix(gateway.address.mapped, clamping: gateway.length))
        drops.append(
          isNew.then(.ipVersion(gateway.address.ipVersion), .match(container, subnet), .drop))
      }
      let exemptions: [NFTRule] = [
        NFTRule(.lookup([port], in: set.name), .accept), PolicyTableBuilder.discovery.then(.accept),
      ]
      builder.add(NFTChain(name, .filter(hook, priority: -210), rules: exemptions + drops))
    }
    return builder
  }
}
