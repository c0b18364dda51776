// SPDX-License-Identifier: Apache-2.0

internal import CLinux
package import Forwarding
internal import Glibc
internal import Inet
internal import Posix
internal import Synchronization

/// Counts the active queues of interfaces in the network namespace in which it was created.
///
/// Only sysfs has the counts that the kernel uses for binding and sending. Netlink reports
/// allocated queues, ethtool support varies, and `virtio_net` includes its XDP queues in the TX
/// count.
///
/// A sysfs shows the namespace in which it was mounted. If /sys belongs to another one, as after
/// `nsenter --net`, a private instance is mounted.
package final class ActiveQueueCountReader: Sendable {
  /// The process's own network namespace; nil if it cannot be opened.
  private let namespace: NetworkNamespace?
  private let offloads: EthtoolOffloads
  private let sysfs = Mutex(SysfsMount())

  /// The private sysfs instance, mounted on demand.
  private struct SysfsMount: ~Copyable {
    var wasTried = false
    /// The root of a private sysfs mount; nil if mounting failed or was not tried.
    var root: FileDescriptor?
  }

  package init() throws(HostNetworkError) {
    namespace = try? NetworkNamespace.own()
    offloads = try EthtoolOffloads()
  }

  /// Returns the active queue counts. Without sysfs, falls back to ethtool and then to netlink.
  package func counts(of link: Link) throws(HostNetworkError) -> QueueCounts {
    if let counts = Self.counts(of: link, below: "/sys") ?? countsInOwnFiles(of: link) {
      return counts
    }
    let channels = try offloads.channels(link.name)
    return QueueCounts(
      receive: max(1, channels?.receive ?? link.receiveQueueCount),
      transmit: max(1, channels?.transmit ?? link.transmitQueueCount))
  }

  private func countsInOwnFiles(of link: Link) -> QueueCounts? {
    sysfs.withLock { sysfs in
      if !sysfs.wasTried {
        sysfs.wasTried = true
        sysfs.root = mount()
      }
      guard let root = sysfs.root?.rawValue else { return nil }
      return Self.counts(of: link, below: "/proc/self/fd/\(root)")
    }
  }

  private func mount() -> FileDescriptor? {
    let root = try? namespace?.run { () throws(HostNetworkError) in
      try shimCall("mount", subject: "sysfs") { clinux_mount_sysfs() }
    }
    return root.map { FileDescriptor(owning: $0) }
  }

  /// Reads the counts from a sysfs. Returns nil if it does not show this interface.
  private static func counts(of link: Link, below root: String) -> QueueCounts? {
    let directory = "\(root)/class/net/\(link.name)"
    // Another namespace can have an interface with the same name and ifindex.
    guard text(of: "\(directory)/ifindex") == "\(link.index.rawValue)",
      link.mac == nil || text(of: "\(directory)/address") == link.mac?.description
    else { return nil }
    let receive = count("\(directory)/queues/rx-")
    let transmit = count("\(directory)/queues/tx-")
    guard receive > 0, transmit > 0 else { return nil }
    return QueueCounts(receive: receive, transmit: transmit)
  }

  private static func text(of file: String) -> String? {
    Files.text(file, limit: 128).map { String($0.prefix { $0 != "\n" }) }
  }

  /// Counts the consecutively numbered files with this prefix, starting at 0.
  private static func count(_ path: String) -> Int {
    var number = 0
    while Files.exists("\(path)\(number)") { number += 1 }
    return number
  }
}
