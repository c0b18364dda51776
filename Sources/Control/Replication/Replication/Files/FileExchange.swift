// SPDX-License-Identifier: Apache-2.0

import APICore
import Components
import Config
import FoundationEssentials
import Inet
import Mesh

/// The part of a `HostRecord` that stands for its `HostFiles`. The field names are persisted.
struct FilesAnnouncement: Codable, Equatable {
  let digest: UInt64
  /// The JSON of the files, as text that is decoded only once. Nil if another host carries it.
  var content: String?

  static func == (left: Self, right: Self) -> Bool {
    left.digest == right.digest && (left.content == nil) == (right.content == nil)
  }
}

/// Announces this host's files, and collects those of the others.
///
/// Of the hosts with equal files, only the lowest one in the mesh sends more than their digest. The
/// replicated state therefore grows with the number of versions of the files, and not of hosts.
struct FileExchange {
  private(set) var own: HostFiles = .empty
  /// Nil if the files declare nothing that concerns other hosts.
  private var whole: FilesAnnouncement?
  /// By digest. An entry outlives the record that carried it for as long as any host refers to it.
  private var known: [UInt64: HostFiles] = [:]

  /// `saved` is the last daemon's announcement, which other hosts may still refer to.
  init(_ options: ControlPlaneOptions, saved: FilesAnnouncement?) {
    _ = configure(options)
    if let saved { learn(saved) }
  }

  /// Returns whether the files have changed.
  mutating func configure(_ options: ControlPlaneOptions) -> Bool {
    let files = HostFiles(options.config.declarations(on: options.hostName))
    let content: String = ReplicatedRecord.body(files)
    var hash = GossipHash()
    hash.add(bytes: content.utf8)
    guard whole?.content != (files.isEmpty ? nil : content) else { return false }
    whole = files.isEmpty ? nil : FilesAnnouncement(digest: hash.value, content: content)
    (own, known[hash.value]) = (files.isEmpty ? .empty : files, files)
    return true
  }

  func announcement(
    of host: PeerName, among records: [PeerName: HostRecord], present: Set<PeerName>
  ) -> FilesAnnouncement? {
    guard let whole else { return nil }
    let isCarried: Bool = present.contains { $0 < host && records[$0]?.files == whole }
    return isCarried ? FilesAnnouncement(digest: whole.digest) : whole
  }

  mutating func collect(from hosts: [ClusterView.HostEntry]) -> ClusterFiles {
    let announced: [FilesAnnouncement] = hosts.compactMap(\.hostRecord.files)
    let digests: Set<UInt64> = Set(announced.map(\.digest))
    known = known.filter { digests.contains($0.key) }
    for one in announced { learn(one) }
    var files = ClusterFiles(own: own)
    guard !announced.isEmpty else { return files }
    for host in hosts.sorted(by: { $0.peer < $1.peer }) {
      if host.isReachable { files.reachable.insert(host.peer) }
      guard let digest: UInt64 = host.hostRecord.files?.digest else { continue }
      files.yielding[host.peer] = host.hostRecord.yielding.map(Set.init)
      if let theirs: HostFiles = known[digest] {
        files.hosts[theirs, default: []].append(host.peer)
      } else if host.isReachable {
        files.isComplete = false
      }
    }
    return files
  }

  private mutating func learn(_ announcement: FilesAnnouncement) {
    guard known[announcement.digest] == nil, let content: String = announcement.content else {
      return
    }
    known[announcement.digest] = try? JSONCoding.decodeLeniently(
      HostFiles.self, from: Data(content.utf8))
  }
}
