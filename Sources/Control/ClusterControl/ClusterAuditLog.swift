// SPDX-License-Identifier: Apache-2.0

internal import ControlTypes
internal import Inet
internal import Logging
internal import Policy
internal import Reports

/// Writes a line to the log for each change of a policy or service: who made it, and what it is.
struct ClusterAuditLog {
  /// Bytes of a definition that a line has at most.
  private static let definitionLengthMax: Int = 2048
  /// Documents of which it is remembered that they were told of as overruled.
  private static let overruledCountMax: Int = 1024

  private let logger: Logger
  /// Their versions by key; they are heard again until their hosts know better.
  private var overruled: [String: Int] = [:]

  init(_ logger: Logger) { self.logger = logger }

  /// A document has taken the place of another one, or of none.
  func record(_ new: ReplicatedRecord, after old: ReplicatedRecord?) {
    let old: ReplicatedRecord? = old?.isRemoval == true ? nil : old
    guard new.kind != .host, new.body != old?.body ?? "" else { return }
    var fields: Logger.Metadata = ["name": "\(new.name)", "by": "\(new.writer)"]
    if let old { fields["before_by"] = "\(old.writer)" }
    if !new.isRemoval { fields["definition"] = Self.shortened(new.body) }
    let verb: String = new.isRemoval ? "removed" : old == nil ? "created" : "changed"
    logger.notice("\(new.kind.rawValue) \(verb)", metadata: fields)
    if let old { warnIfTwins(kept: new, lost: old) }
  }

  /// A document was heard that the known one replaces.
  mutating func record(overruled lost: ReplicatedRecord, by kept: ReplicatedRecord) {
    guard lost.kind == .service, lost != kept, overruled[lost.key] != lost.version else { return }
    if overruled.count >= Self.overruledCountMax { overruled = [:] }
    overruled[lost.key] = lost.version
    warnIfTwins(kept: kept, lost: lost)
  }

  /// Kubernetes has other policies than before, or the same.
  func record(
    kubernetes new: ShardedDictionary<String, NetworkPolicy>,
    after old: ShardedDictionary<String, NetworkPolicy>
  ) {
    for name in new.changes(since: old).sorted() {
      var fields: Logger.Metadata = ["name": "\(name)", "by": "kubernetes"]
      fields["definition"] = new[name].map { Self.shortened(ReplicatedRecord.body($0)) }
      let verb: String = new[name] == nil ? "removed" : old[name] == nil ? "created" : "changed"
      logger.notice("policy \(verb)", metadata: fields)
    }
  }

  /// No change gives a service another address, so two with different ones were made apart.
  private func warnIfTwins(kept: ReplicatedRecord, lost: ReplicatedRecord) {
    guard kept.kind == .service, let staying = kept.value(BalancedService.self)?.prefix,
      let going = lost.value(BalancedService.self)?.prefix, staying != going
    else { return }
    logger.warning(
      "two services had the same name; keeping the newer one",
      metadata: [
        "name": "\(kept.name)", "address": "\(staying.address)", "by": "\(kept.writer)",
        "lost_address": "\(going.address)", "lost_by": "\(lost.writer)",
        "lost_definition": Self.shortened(lost.body),
      ])
  }

  private static func shortened(_ body: String) -> Logger.MetadataValue {
    guard body.utf8.count > definitionLengthMax else { return .string(body) }
    return .string(String(decoding: body.utf8.prefix(definitionLengthMax), as: UTF8.self) + "…")
  }
}
