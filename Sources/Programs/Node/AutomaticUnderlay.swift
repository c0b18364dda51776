// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import HostAPI
internal import HostNetwork
internal import Inet
internal import Logging
internal import MeshAPI
internal import Posix
internal import Store

/// Resolves `underlay.interface = "auto"`. The choice is recorded beside the store, because weftd
/// starts before the routes exist when the host boots.
struct AutomaticUnderlay {
  private let configuration: Configuration
  private let file: PrivateFile

  init(_ configuration: Configuration) {
    self.configuration = configuration
    file = PrivateFile("\(configuration.storePath).underlay")
  }

  var recorded: String? { words.first }

  /// The interface's name and, unless it is a NIC, its kind.
  private var words: [String] {
    String(decoding: (try? file.read()) ?? [], as: UTF8.self).split(separator: " ").map(String.init)
  }

  func interface(on machine: SystemInfo) -> String? {
    let last: String? = recorded
    // A port of a bridge or bond has lost its address. A missing NIC was probably replaced, but a
    // tunnel or VLAN may be yet to come.
    let link: Link? = machine.links.first { $0.name == last }
    if link.map({ $0.masterIndex == nil }) ?? (words.count > 1) { return last }
    let cards: [Link] = machine.links.filter {
      $0.kind == nil && $0.isEthernet && $0.masterIndex == nil
    }
    return routed(on: machine) ?? (cards.count == 1 ? cards.first?.name : last)
  }

  /// Records the interface with which the daemon has started.
  func record(on machine: SystemInfo, logger: Logger) {
    let name: String? = configuration.underlay.isAutomatic ? configuration.underlay.interface : nil
    guard name != recorded else { return }
    guard let name else { return file.remove() }
    let kind: String = machine.links.first { $0.name == name }?.kind ?? ""
    do { try file.write(Array("\(name) \(kind)".utf8)) } catch {
      logger.warning("the underlay's choice is not saved", metadata: ["problem": "\(error)"])
    }
  }

  private func routed(on machine: SystemInfo) -> String? {
    let mesh: Configuration.Mesh = configuration.mesh
    let contacts: [String] = (try? KeyDirectory(mesh)?.contacts()) ?? []
    var hosts: [String] = (mesh.peers + contacts.compactMap { PeerTarget($0) }).map(\.host)
    hosts += configuration.vteps.map { "\($0.address)" }
    if !mesh.listenAddress.isAny { hosts = ["\(mesh.listenAddress)"] }
    let addresses: [(String, UnderlayAddress)] = machine.links.filter(\.isUp).flatMap { link in
      machine.underlayAddresses[link.name, default: []].map { (link.name, $0) }
    }
    let choice = UnderlayChoice(addresses: addresses) { Files.text($0, limit: 2 << 20) ?? "" }
    return choice.interface(towards: Array(hosts.prefix(4))) { (host: String) in
      SystemResolver.addresses(of: host).first.flatMap {
        try? NetworkStack.host.route(to: $0)?.sourceAddress
      }
    }
  }
}
