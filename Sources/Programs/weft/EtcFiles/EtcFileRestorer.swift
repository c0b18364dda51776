// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import DockerClient
import HostAPI
import Inet
import Posix

/// Undoes `--resolver` and `--rewrite-hosts` after a detach. weftd cannot, because its `/etc` may
/// be read-only.
struct EtcFileRestorer {
  let client: APIClient

  func restore(after taken: [AttachmentReport]) {
    for report in taken {
      restore(pid: report.process, netns: report.netns, freed: report.addresses)
    }
    do throws(DockerError) {
      for report in taken { try restoreDockerHosts(after: report) }
    } catch {
      StandardError.write(
        TerminalSanitiser.line(
          "weft: Weft's entries may stay in a container's /etc/hosts until it restarts: "
            + error.message))
    }
  }

  /// Warns and returns nil if weftd does not answer.
  func attachments() -> [AttachmentReport]? {
    do { return try client.call(API.listAttachments) } catch {
      StandardError.write(
        TerminalSanitiser.line(
          "weft: containers' resolv.conf and hosts are not restored: \(error); run 'weft detach' "
            + "with --netns or --pid for each"))
      return nil
    }
  }

  /// Leaves what a remaining interface still needs. Failures are only printed.
  func restore(pid: Int32?, netns: String?, freed: [IPv4Prefix]) {
    let path: String = Self.path(pid: pid, netns: netns)
    let isNamed: Bool = ContainerNamespace.label(path) != path
    let process: Int32? = isNamed ? nil : pid ?? Self.process(linkedBy: path)
    guard isNamed || process != nil else { return }
    let files = ContainerEtcFiles(pid: process, netns: path)
    let resolver: ReplacedFile? = files.contents(of: "resolv.conf").flatMap { ReplacedFile($0) }
    let hosts: ReplacedFile? = files.contents(of: "hosts").flatMap { ReplacedFile($0) }
    guard resolver != nil || hosts != nil, let left: [AttachmentReport] = attachments(in: path)
    else { return }
    if let resolver, !left.contains(where: { $0.vlan == nil && $0.memif == nil }) {
      files.restore("resolv.conf", to: resolver.original)
    }
    guard let hosts else { return }
    let gone = Set<IPv4Prefix>(freed).subtracting(left.flatMap(\.addresses))
    let pruned: [UInt8] = hosts.contents(omitting: gone.map { "\($0.address)\t" })
    // The endpoints of Docker's networks do not depend on this block.
    let isNeeded: Bool = left.contains { $0.container == nil || $0.netns == path }
    files.restore("hosts", to: isNeeded ? pruned : ReplacedFile(pruned)?.original)
  }

  /// The symlink of a Docker container's namespace is named by the container's short ID.
  private func restoreDockerHosts(after report: AttachmentReport) throws(DockerError) {
    let path: String = Self.path(pid: nil, netns: report.netns)
    guard let process: Int32 = Self.process(linkedBy: path),
      let name: Substring = path.split(separator: "/").last,
      name.count == DockerName.shortLength, name.allSatisfy(\.isHexDigit),
      let entries = try DockerHostsEntries.inspect(String(name)), entries.pid == process,
      let left: [AttachmentReport] = attachments()?.filter({ $0.netns == path })
    else { return }
    let freed = Set<IPv4Prefix>(report.addresses).subtracting(left.flatMap(\.addresses))
    entries.restore(freed: Set(freed.map(\.address)), isAttached: !left.isEmpty)
  }

  private func attachments(in path: String) -> [AttachmentReport]? {
    func identity(_ path: String) -> FileIdentity? { try? Files.status(of: path).identity }
    let wanted: FileIdentity? = identity(path)
    return attachments()?.filter { report in
      let other: String = Self.path(pid: report.process, netns: report.netns)
      return other == path || (wanted != nil && identity(other) == wanted)
    }
  }

  private static func path(pid: Int32?, netns: String?) -> String {
    pid.map { "/proc/\($0)/ns/net" } ?? netns ?? ""
  }

  /// weftd names a Docker container's namespace by a symlink to `/proc/PID/ns/net`.
  private static func process(linkedBy path: String) -> Int32? {
    Files.linkTarget(of: path).flatMap(ContainerNamespace.process(inPath:))
  }
}
