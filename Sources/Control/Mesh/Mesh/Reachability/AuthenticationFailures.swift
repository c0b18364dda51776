// SPDX-License-Identifier: Apache-2.0

import Inet

/// The addresses whose latest handshake failed over a password or a certificate.
struct AuthenticationFailures: Sendable {
  private struct Failure: Sendable {
    let address: UnderlayAddress
    let problem: String
    /// False if a wrong password is only inferred from a connection reset.
    let isCertain: Bool
    let isOverName: Bool
    let firstAt: MeshInstant
    let expiry: MeshInstant
  }

  private static let countMax: Int = 8

  private var failures: [Failure] = []

  mutating func record(
    _ ending: SessionCloseReason, of connection: MeshConnection, now: MeshInstant,
    isConnected: (UnderlayAddress) -> Bool
  ) {
    guard !ending.isRemoval else { return forget(connection.remote.address) }
    let isCertain: Bool = [.password, .notAuthentic, .credential].contains(ending.refusal)
    // The end that notices a wrong password first resets the connection.
    guard isCertain || (ending.isClosed && connection.hasGreeted && connection.passwords != nil)
    else { return }
    let address: UnderlayAddress = connection.remote.address
    // Duplicate sessions and those of a host with itself also end with a reset.
    guard isCertain || (address != connection.local.address && !isConnected(address)) else {
      return
    }
    let earlier: Failure? = failures.first { $0.address == address && now < $0.expiry }
    let remedy: String = ending.remedy.map { "; \($0)" } ?? ""
    let certain: String? =
      isCertain
      ? ending.problem.humanReadable + remedy : earlier.flatMap { $0.isCertain ? $0.problem : nil }
    let isOverName: Bool = isCertain ? ending.isOverName : earlier?.isOverName == true
    let firstAt: MeshInstant = earlier?.firstAt ?? now
    // Outlasts the dialling host's backoff, which grows with the age of the failure.
    let lifetime: Duration = min(.seconds(60) + firstAt.duration(to: now) * 2, .seconds(600))
    forget(address)
    failures =
      failures.suffix(Self.countMax - 1) + [
        Failure(
          address: address, problem: certain ?? ending.problem.humanReadable,
          isCertain: certain != nil, isOverName: isOverName, firstAt: firstAt,
          expiry: now.advanced(by: lifetime))
      ]
  }

  mutating func forget(_ address: UnderlayAddress) { failures.removeAll { $0.address == address } }

  /// Returns either the refusals over a name, which are no fault of a path, or all the others.
  func problems(overNames: Bool = false, now: MeshInstant) -> [String] {
    failures.filter { now < $0.expiry && $0.isOverName == overNames }
      .map { "no connection with \($0.address): \($0.problem)" }.sorted()
  }
}
