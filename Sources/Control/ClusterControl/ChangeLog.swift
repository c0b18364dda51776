// SPDX-License-Identifier: Apache-2.0

internal import ControlTypes
internal import Inet
internal import Logging
internal import Policy
internal import Reports

/// Writes a line to the log for each change of a policy or service: who made it, and what it is.
struct ChangeLog {
  /// Bytes of a definition that a line has at most.
  private static let definitionLengthMax: Int = 2048
  /// Documents of which it is remembered that they were told of as overruled.
  private static let overruledCountMax: Int = 1024

  private let logger: Logger
  /// Their versions by key; they are heard again until their hosts know better.
  private var overruled: [String: Int] = [:]

  init(_ logger: Logger) { self.logger = logger }

  /// A document has taken the place of another one, or of none.
  func note(_ new: Document, after old: Document?) {
    let old: Document? = old?.isRemoval == true ? nil : old
    guard new.kind != .host, new.body != old?.body ?? "" else { return }
    var fields: Logger.Metadata = ["name": "\(new.name)", "by": "\(new.writer)"]
    if let old { fields["before_by"] = "\(old.writer)" }
    if !new.isRemoval { fields["definition"] = Self.shortened(new.body) }
    let verb: String = new.isRemoval ? "removed" : old == nil ? "created" : "changed"
    logger.notice("\(new.kind.rawValue) \(verb)", metadata: fields)
    if let old { warnIfTwins(kept: new, lost: old) }
  }

  /// A document was heard that the known one replaces.
  mutating func note(overruled lost: Document, by kept: Document) {
    guard lost.kind == .service, lost != kept, overruled[lost.key] != lost.version else { return }
    if overruled.count >= Self.overruledCountMax { overruled = [:] }
    overruled[lost.key] = lost.version
    warnIfTwins(kept: kept, lost: lost)
  }

  /// Kubernetes has other policies than before, or the same.
  func note(
    kubernetes new: Catalog<String, NetworkPolicy>, after old: Catalog<String, NetworkPolicy>
  ) {
    for name in new.changes(since: old).sorted() {
      var fields: Logger.Metadata = ["name": "\(name)", "by": "kubernetes"]
      fields["definition"] = new[name].map { Self.shortened(Document.body($0)) }
      let verb: String = new[name] == nil ? "removed" : old[name] == nil ? "created" : "changed"
      logger.notice("policy \(verb)", metadata: fields)
    }
  }

  /// No change gives a service another address, so two with different ones were made apart.
  private func warnIfTwins(kept: Document, lost: Document) {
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
