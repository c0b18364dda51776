// SPDX-License-Identifier: Apache-2.0

import Components
import Config
import Logging
import Membership

/// Orders the reads and writes of the key files as effects, and tracks their outcomes.
struct EnrolmentStore {
  /// A write that lasts so long is reported like a failed one.
  private static let stallSeconds: Int = 10

  /// An operator's records, which are written before they take effect.
  private struct StagedRecords {
    let records: [SignedRecord]
    let version: Int
  }

  var directory: KeyDirectory?
  /// While this is set, any file may be stale.
  var failure: String?
  /// From the last read.
  private(set) var token = ConfiguredToken()
  /// Counts the writes that were ordered.
  private(set) var version: Int = 0
  /// The last version whose write has ended, even in failure.
  private var writtenVersion: Int = 0
  /// The last version that changed more than ephemeral hosts and contacts.
  private var lastingVersion: Int = 0
  private var secondsWriting: Int = 0
  private var staged: StagedRecords?
  private var readCount: Int = 0
  /// Whether the outcome of the last read is still to come.
  private(set) var isReading: Bool = false
  private var versionAtRead: Int = 0
  private let logger: Logger

  init(_ options: Configuration.Mesh, logger: Logger) {
    directory = KeyDirectory(options)
    self.logger = logger
  }

  // MARK: Saving

  var isStalled: Bool { secondsWriting >= Self.stallSeconds }
  var hasStagedRecords: Bool { staged != nil }
  var isWritingLastingChange: Bool { !hasWritten(lastingVersion) }

  var problem: String? {
    guard isStalled else { return failure }
    return "the disk of mesh.keys_directory has not completed a write for \(Self.stallSeconds) s; "
      + "new hosts wait for their admission until the disk responds"
  }

  func hasWritten(_ version: Int) -> Bool { writtenVersion >= version }

  func checkIsSaved() throws(ControlPlaneError) {
    if let problem { throw .notSaved(problem) }
  }

  mutating func save(
    _ parts: Set<KeyFileWrite.Part>, of enrolment: Enrolment, _ outbox: inout EventOutbox
  ) {
    guard let directory else { return }
    version += 1
    if parts.contains(.all) { lastingVersion = version }
    var stored: Enrolment = enrolment
    if let staged { _ = stored.roster.merge(staged.records) }
    let due: Set<KeyFileWrite.Part> = failure == nil ? parts : [.all]
    outbox.perform(.writeKeyFiles(KeyFileWrite(due, of: stored, version: version, in: directory)))
  }

  mutating func save(_ change: RosterChange, _ outbox: inout EventOutbox) {
    var parts: Set<KeyFileWrite.Part> = [change.isLasting ? .all : .ephemeralHosts]
    if change.after.contacts != change.before.contacts { parts.insert(.contacts) }
    save(parts, of: change.after, &outbox)
  }

  /// Writes records that the enrolment does not have yet.
  mutating func stage(
    _ records: [SignedRecord], beside enrolment: Enrolment, _ outbox: inout EventOutbox
  ) {
    staged = StagedRecords(records: (staged?.records ?? []) + records, version: version + 1)
    save([.all], of: enrolment, &outbox)
  }

  /// Returns the staged records once their write has ended or stalls: a broken disk must not keep a
  /// removed host connected.
  mutating func takeDueRecords() -> [SignedRecord]? {
    guard let staged, hasWritten(staged.version) || isStalled || directory == nil
    else { return nil }
    self.staged = nil
    return staged.records
  }

  mutating func record(_ outcome: KeyFileWrite.Outcome) {
    writtenVersion = outcome.version
    secondsWriting = 0
    failure = outcome.problem.map {
      "membership changes would be lost at a restart; retrying: \($0)"
    }
  }

  /// Retries after a failure. Call once per second.
  mutating func tick(_ enrolment: Enrolment, _ outbox: inout EventOutbox) {
    if !hasWritten(version) {
      secondsWriting += 1
    } else if failure != nil {
      save([.all], of: enrolment, &outbox)
    }
  }

  // MARK: Reading

  mutating func read(for applicant: KeyFileRead.Applicant? = nil, _ outbox: inout EventOutbox) {
    readCount += 1
    isReading = directory != nil
    versionAtRead = version
    guard let directory else { return token = ConfiguredToken() }
    outbox.perform(.readKeyFiles(KeyFileRead(number: readCount, for: applicant, in: directory)))
  }

  /// Returns false if a later read has superseded this one.
  mutating func record(_ outcome: KeyFileRead.Outcome) -> Bool {
    if outcome.number == readCount { isReading = false }
    return outcome.number == readCount
  }

  /// Whether a write may have crossed the last read.
  var hasChangedSinceRead: Bool { version != versionAtRead }

  mutating func record(_ new: ConfiguredToken) {
    if let problem: String = new.problem, problem != token.problem { warn(problem) }
    token = new
  }

  /// Stores and returns an ephemeral host's application with a new token, if the file has one.
  mutating func renew(
    _ enrolment: Enrolment, with file: Result<Token?, MembershipError>, now: Int,
    _ outbox: inout EventOutbox
  ) -> Enrolment? {
    guard let token: Token = try? file.get(),
      let renewed: Enrolment = enrolment.renewed(with: token, now: now)
    else { return nil }
    logger.notice("joining with a new token", metadata: ["invitation": "\(token.ticket.id)"])
    save([.all], of: renewed, &outbox)
    return renewed
  }

  private func warn(_ problem: String) {
    logger.warning("token ignored", metadata: ["problem": "\(problem)"])
  }
}
