// SPDX-License-Identifier: Apache-2.0

import Components
import Config
import Logging
import Membership

/// Writes the key files that a change affects, and watches `mesh.token_file`.
///
/// A write blocks the queue, which is acceptable for rare changes that must precede their effects.
struct EnrolmentStore {
  var directory: KeyDirectory?
  /// While this is set, any file may be stale.
  var problem: String?
  private(set) var tokenProblem: String?
  /// Why the token file was last unreadable, so that this is logged once.
  private var readFailure: String?
  private let logger: Logger

  init(_ options: Configuration.Mesh, logger: Logger) {
    directory = KeyDirectory(options)
    self.logger = logger
  }

  // MARK: Saving

  func checkIsSaved() throws(ControlPlaneError) {
    if let problem { throw .notSaved(problem) }
  }

  mutating func save(_ enrolment: Enrolment) { write { try $0.save(enrolment) } }

  mutating func save(_ change: RosterChange) {
    guard problem == nil, !change.isLasting else { return save(change.after) }
    write { try $0.saveEphemeralHosts(of: change.after) }
    if change.after.contacts != change.before.contacts { saveContacts(of: change.after) }
  }

  mutating func saveContacts(of enrolment: Enrolment) {
    guard problem == nil else { return save(enrolment) }
    write { try $0.saveContacts(of: enrolment) }
  }

  private mutating func write(_ body: (KeyDirectory) throws -> Void) {
    do {
      if let directory { try body(directory) }
      problem = nil
    } catch {
      problem = "membership changes would be lost at a restart; retrying: \(error)"
    }
  }

  // MARK: The token file

  mutating func checkToken(for enrolment: Enrolment?) {
    tokenProblem = enrolment.flatMap { directory?.tokenProblem(for: $0) }
    if let tokenProblem { warn(tokenProblem) }
  }

  /// Stores and returns an ephemeral host's application with a new token, if the file has one.
  mutating func renew(_ enrolment: Enrolment, now: Int) -> Enrolment? {
    do {
      guard let token: Token = try directory?.readToken(),
        let renewed: Enrolment = enrolment.renewed(with: token, now: now)
      else { return nil }
      logger.notice("joining with a new token", metadata: ["invitation": "\(token.ticket.id)"])
      (tokenProblem, readFailure) = (nil, nil)
      save(renewed)
      return renewed
    } catch {
      if readFailure != error.description { warn(error.description) }
      readFailure = error.description
      return nil
    }
  }

  private func warn(_ problem: String) {
    logger.warning("token ignored", metadata: ["problem": "\(problem)"])
  }
}
