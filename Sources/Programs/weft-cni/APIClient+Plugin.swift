// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import IPAMAPI
import Inet
import StatusAPI

extension APIClient {
  /// Like `call`, but throws a `PluginError`.
  func ask<Input, Output>(
    _ request: APIRequest<Input, Output>, _ input: Input
  ) throws(PluginError) -> Output {
    do { return try call(request, input) } catch { throw PluginError(error) }
  }

  /// Implements `STATUS`: throws unless a container can be added now.
  func checkService(withAddresses: Bool) throws(PluginError) {
    let allocation: AllocationReport?
    do { allocation = try call(API.status).allocation } catch {
      throw PluginError(.cutOff, "\(error)")
    }
    // An idle allocator starts with the first request.
    guard withAddresses, allocation?.phase != .ready, allocation?.phase != .idle else { return }
    throw PluginError(.unavailable, "cannot allocate addresses yet: see `weft status ipam`")
  }

  /// Returns this host's allocations by owner ID.
  func addressesByHolder() throws(PluginError) -> [String: [IPv4Prefix]] {
    guard let answer = try? call(API.listOwners) else {
      throw PluginError(.later, "weftd on \(socketPath) lists no addresses: is it running?")
    }
    return Dictionary(answer.owned.map { ($0.containerid, $0.addrs) }, uniquingKeysWith: +)
  }
}
