// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Inet
internal import Logging
internal import Mesh

/// Holds the `--ip` addresses of stopped containers. Docker releases an address at each stop, so
/// another container could otherwise get it.
final class StaticAddresses {
  private static let claimTimeout: Duration = .seconds(2)
  /// How long a container may take from its request for an address to its interface.
  private static let startTime: Duration = .seconds(60)

  private let host: any ContainerHost
  private let agenda: Agenda
  private var byContainer: [String: [IPv4Prefix]] = [:]
  /// By address and container, running or not.
  private var wanted: [IPv4Address: [String: IPv4Prefix]] = [:]
  /// The addresses on their way to a container, and when that start has surely ended.
  private var leaving: [IPv4Address: MeshInstant] = [:]

  init(_ host: any ContainerHost, _ agenda: Agenda) { (self.host, self.agenda) = (host, agenda) }

  func set(_ prefixes: [IPv4Prefix], of id: String) {
    for address in (byContainer[id] ?? []).filter({ !prefixes.contains($0) }).map(\.address) {
      wanted[address]?[id] = nil
      guard wanted[address]?.isEmpty == true else { continue }
      wanted[address] = nil
      host.release(address, of: .stoppedContainers)
    }
    byContainer[id] = prefixes.isEmpty ? nil : prefixes
    for prefix in prefixes {
      wanted[prefix.address, default: [:]][id] = prefix
      hold(prefix.address)
    }
  }

  /// As on Docker's bridge, any container may ask for an address that is held.
  func give(_ prefix: IPv4Prefix, to owner: Owner, _ reply: @escaping Reply<IPv4Prefix>) {
    leaving[prefix.address] = host.now.advanced(by: Self.startTime)
    host.release(prefix.address, of: .stoppedContainers)
    agenda.order(.address(prefix), for: owner, reply)
  }

  /// Call when Docker has released an address.
  func takeBack(_ address: IPv4Address) {
    leaving[address] = nil
    hold(address)
  }

  /// Repeats the claims that have failed.
  func audit() {
    leaving = leaving.filter { $1 > host.now && !host.isAttached($0) }
    for address in wanted.keys.sorted() { hold(address) }
  }

  /// Call only if all containers have been inspected.
  func releaseUnwanted() {
    for prefix in host.addresses(of: .stoppedContainers) where wanted[prefix.address] == nil {
      host.release(prefix.address, of: .stoppedContainers)
    }
  }

  private func hold(_ address: IPv4Address) {
    guard let prefix = wanted[address]?.values.first, leaving[address] == nil,
      !host.isAttached(address), host.owner(of: address)?.isDockerEndpoint != false
    else { return }
    agenda.order(.address(prefix), for: .stoppedContainers, timeout: Self.claimTimeout) { [host] in
      // Another host may have the address or be unreachable; the next start reports that.
      guard case .failure(let error) = $0 else { return }
      host.logger.debug("address not held", metadata: ["problem": "\(error.message)"])
    }
  }
}
