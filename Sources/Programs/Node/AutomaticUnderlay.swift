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

  var recorded: String? { (try? file.read()).map { String(decoding: $0, as: UTF8.self) } }

  func interface(on machine: SystemInfo) -> String? {
    let last: String? = recorded
    // An interface that has become a port of a bridge or bond has lost its address.
    if machine.links.contains(where: { $0.name == last && $0.masterIndex == nil }) { return last }
    let cards: [Link] = machine.links.filter {
      $0.kind == nil && $0.isEthernet && $0.masterIndex == nil
    }
    return routed(on: machine) ?? last ?? (cards.count == 1 ? cards.first?.name : nil)
  }

  /// Records the interface with which the daemon has started.
  func record(logger: Logger) {
    let name: String? = configuration.underlay.isAutomatic ? configuration.underlay.interface : nil
    guard name != recorded else { return }
    guard let name else { return file.remove() }
    do { try file.write(Array(name.utf8)) } catch {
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
