// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Logging
internal import Policy
internal import ServiceAPI

/// Logs each policy or service change with its author and definition.
struct ClusterAuditLog {
  /// Definitions are truncated to this many bytes.
  private static let definitionLengthMax: Int = 2048
  /// The capacity of `loggedSuperseded`.
  private static let supersededCountMax: Int = 1024

  private let logger: Logger
  /// Versions of superseded records already logged, by key. Peers resend them until they converge.
  private var loggedSuperseded: [String: Int] = [:]

  init(_ logger: Logger) { self.logger = logger }

  /// Logs the creation, update or removal of a record.
  func record(_ new: ReplicatedRecord, after old: ReplicatedRecord?) {
    let old: ReplicatedRecord? = old?.isRemoval == true ? nil : old
    guard new.kind != .host, new.body != old?.body ?? "" else { return }
    var fields: Logger.Metadata = ["name": "\(new.name)", "by": "\(new.writer)"]
    if let old { fields["before_by"] = "\(old.writer)" }
    if !new.isRemoval { fields["definition"] = Self.shortened(new.body) }
    let verb: String = new.isRemoval ? "removed" : old == nil ? "created" : "changed"
    logger.notice("\(new.kind.rawValue) \(verb)", metadata: fields)
    if let old { warnIfNameConflict(kept: new, lost: old) }
  }

  /// Checks a received record that lost to the local version for a service name conflict.
  mutating func record(superseded lost: ReplicatedRecord, by kept: ReplicatedRecord) {
    guard lost.kind == .service, lost != kept, loggedSuperseded[lost.key] != lost.version else {
      return
    }
    if loggedSuperseded.count >= Self.supersededCountMax { loggedSuperseded = [:] }
    loggedSuperseded[lost.key] = lost.version
    warnIfNameConflict(kept: kept, lost: lost)
  }

  /// Logs the Kubernetes policies that differ between two states.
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

  /// Warns about two services created independently under one name. Updates never change a
  /// service's address, so differing addresses identify this case.
  private func warnIfNameConflict(kept: ReplicatedRecord, lost: ReplicatedRecord) {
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
