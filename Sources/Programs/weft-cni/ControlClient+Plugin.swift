// SPDX-License-Identifier: Apache-2.0

import ControlClient
import Inet
import Reports

extension ControlClient {
  /// Answers `STATUS`: throws unless a container could be added now.
  func checkService(withAddresses: Bool) throws(PluginError) {
    let allocation: AllocationReport?
    do { allocation = try call(API.status).allocation } catch {
      throw PluginError(.cutOff, "\(error)")
    }
    // An idle one begins with the first container.
    guard withAddresses, allocation?.phase != .ready, allocation?.phase != .idle else { return }
    throw PluginError(.unavailable, "cannot allocate addresses yet: see `weft status ipam`")
  }

  /// Who has which addresses on this host.
  func addressesByHolder() throws(PluginError) -> [String: [IPv4Prefix]] {
    guard let answer = try? call(API.listOwners) else {
      throw PluginError(.later, "weftd on \(socketPath) lists no addresses: is it running?")
    }
    return Dictionary(answer.owned.map { ($0.containerid, $0.addrs) }, uniquingKeysWith: +)
  }
}
