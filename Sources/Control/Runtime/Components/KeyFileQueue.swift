// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
package import Inet
package import Membership
internal import Synchronization

/// Brings the key files up to one version of the enrolment.
package struct KeyFileWrite: Sendable {
  /// What has changed since the previous version.
  package enum Part: Sendable { case all, ephemeralHosts, contacts }

  package struct Outcome: Sendable {
    /// Also covers all earlier versions.
    package let version: Int
    package let problem: String?
  }

  private let directory: KeyDirectory
  private let enrolment: Enrolment
  private let version: Int
  fileprivate var parts: Set<Part>

  package init(_ parts: Set<Part>, of enrolment: Enrolment, version: Int, in place: KeyDirectory) {
    self.parts = parts
    self.enrolment = enrolment
    self.version = version
    directory = place
  }

  /// Blocks until the files are on disk.
  func run() -> Outcome {
    do {
      if parts.contains(.all) {
        try directory.save(enrolment)
      } else {
        if parts.contains(.ephemeralHosts) { try directory.saveEphemeralHosts(of: enrolment) }
        if parts.contains(.contacts) { try directory.saveContacts(of: enrolment) }
      }
      return Outcome(version: version, problem: nil)
    } catch {
      return Outcome(version: version, problem: error.description)
    }
  }
}

/// Reads `mesh.token_file` and, for an applicant, loads or creates the enrolment.
package struct KeyFileRead: Sendable {
  package struct Applicant: Sendable {
    fileprivate let name: PeerName
    fileprivate let nickname: String
    fileprivate var random: any RandomNumberGenerator & Sendable

    package init(name: PeerName, nickname: String, random: any RandomNumberGenerator & Sendable) {
      self.name = name
      self.nickname = nickname
      self.random = random
    }
  }

  package struct Outcome: Sendable {
    package let number: Int
    package let token: Result<Token?, MembershipError>
    /// Nil without an applicant.
    package let enrolment: Result<Enrolment, MembershipError>?
  }

  private let directory: KeyDirectory
  private let applicant: Applicant?
  private let number: Int

  package init(number: Int, for applicant: Applicant?, in directory: KeyDirectory) {
    self.number = number
    self.applicant = applicant
    self.directory = directory
  }

  /// Blocks.
  func run() -> Outcome {
    Outcome(
      number: number, token: Result(catching: directory.readToken), enrolment: applicant.map(open))
  }

  private func open(for applicant: Applicant) -> Result<Enrolment, MembershipError> {
    var random: any RandomNumberGenerator & Sendable = applicant.random
    do {
      return .success(
        try directory.open(name: applicant.name, nickname: applicant.nickname, random: &random))
    } catch {
      return .failure(error)
    }
  }
}

/// Accesses the key files on its own thread. The writes that arrive during a write merge into one,
/// so a stalled disk holds two versions in memory at most.
package final class KeyFileQueue: Sendable {
  private struct State {
    var next: KeyFileWrite?
    /// Whether the last write failed, after which any file may be stale.
    var hasFailed: Bool = false
  }

  private let state = Mutex(State())
  private let queue: DispatchQueue

  package convenience init() { self.init(queue: DispatchQueue(label: "weft.keys")) }

  /// `queue` must be serial.
  init(queue: DispatchQueue) { self.queue = queue }

  /// Of the writes that merge, only the first has its `then` called.
  package func write(
    _ write: KeyFileWrite, then: @escaping @Sendable (KeyFileWrite.Outcome) -> Void
  ) {
    let isFirst: Bool = state.withLock { state in
      let earlier: KeyFileWrite? = state.next
      state.next = write
      state.next?.parts.formUnion(earlier?.parts ?? [])
      return earlier == nil
    }
    guard isFirst else { return }
    queue.async {
      guard var next: KeyFileWrite = self.state.withLock({ $0.next.take() }) else { return }
      if self.state.withLock({ $0.hasFailed }) { next.parts = [.all] }
      let outcome: KeyFileWrite.Outcome = next.run()
      self.state.withLock { $0.hasFailed = outcome.problem != nil }
      then(outcome)
    }
  }

  package func read(_ read: KeyFileRead, then: @escaping @Sendable (KeyFileRead.Outcome) -> Void) {
    queue.async { then(read.run()) }
  }

  /// Returns once all earlier accesses have ended; false if the last write failed.
  @discardableResult
  package func drain() async -> Bool {
    await withCheckedContinuation { continuation in
      queue.async { continuation.resume(returning: self.state.withLock { !$0.hasFailed }) }
    }
  }
}
