// SPDX-License-Identifier: Apache-2.0

/// The attachments recovered from interface aliases after a restart.
package struct RecoveredAttachments: Equatable, Sendable {
  /// An interface whose alias is not a valid attachment record.
  package struct Ignored: Equatable, Sendable {
    package let interface: String
    package let reason: AttachmentRecord.DecodingError
  }

  /// The container interfaces found, sorted by host-side ifindex.
  package let attachments: [ContainerInterface]
  /// Interfaces with other aliases. Only damaged records need attention.
  package let ignored: [Ignored]
  /// Leftovers to delete: veths of interrupted attaches, which have a `hostEndName` but no alias,
  /// and the helper interfaces of `VLANReceiveFilter`.
  package let unfinished: [Link]

  /// Reads the aliases of all interfaces of the calling thread's namespace.
  package static func read() throws(HostNetworkError) -> RecoveredAttachments {
    var netlink = try NetlinkSocket()
    return RecoveredAttachments(try netlink.links())
  }

  package init(_ links: [Link]) {
    var attachments: [ContainerInterface] = []
    var ignored: [Ignored] = []
    unfinished = links.filter {
      $0.alias == nil && $0.kind == "veth" && RecoveredAttachments.isHostEndName($0.name)
        || $0.kind == "vlan" && $0.name.hasPrefix(VLANReceiveFilter.namePrefix)
    }
    for link in links.sorted(by: { $0.index.rawValue < $1.index.rawValue }) {
      guard let alias = link.alias, alias != HostVethPair.alias else { continue }
      do throws(AttachmentRecord.DecodingError) {
        let record = try AttachmentRecord(decoding: alias)
        guard link.kind == "veth" else { throw .damaged(reason: "not a veth") }
        attachments.append(ContainerInterface(hostEnd: link, record: record))
      } catch {
        ignored.append(Ignored(interface: link.name, reason: error))
      }
    }
    self.attachments = attachments
    self.ignored = ignored
  }

  /// Returns a host-side veth name, which identifies the interface as Weft's until it has an alias.
  package static func hostEndName(_ number: UInt32) -> String {
    let digits = String(number, radix: 16)
    return namePrefix + String(repeating: "0", count: 8 - digits.count) + digits
  }

  private static let namePrefix = "weft-"

  /// Whether a name has the format of `hostEndName`.
  static func isHostEndName(_ name: String) -> Bool {
    name.hasPrefix(namePrefix)
      && UInt32(name.dropFirst(namePrefix.count), radix: 16)
        .map { hostEndName($0) == name } == true
  }

  /// Deletes the `unfinished` interfaces and returns their names.
  package func removeUnfinished() throws(HostNetworkError) -> [String] {
    guard !unfinished.isEmpty else { return [] }
    var netlink = try NetlinkSocket()
    for link in unfinished { try netlink.deleteLink(link.index) }
    return unfinished.map(\.name)
  }
}
