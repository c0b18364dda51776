// SPDX-License-Identifier: Apache-2.0

internal import CLinux
package import Forwarding
internal import Glibc
internal import Inet
internal import Synchronization

/// Counts the queues that interfaces use, in the network namespace that it was made in, whichever
/// thread asks.
///
/// Only sysfs has the numbers by which the kernel itself goes when a socket is bound or sends.
/// Netlink has those that were allocated. Drivers tell theirs, or do not, and `virtio_net` counts
/// queues for programs' frames among those that the kernel sends by.
///
/// A sysfs shows the interfaces of the namespace that it was mounted in. If the one at /sys is
/// another's, as after `nsenter --net`, one is mounted that only this value sees.
///
/// Proof of safety: paths are handed to the kernel for the length of a call.
package final class QueueCounter: Sendable {
  /// Nil for a process that may not look at itself.
  private let namespace: NetworkNamespace?
  private let offloads: Offloads
  private let own = Mutex(SysfsMount())

  /// The sysfs that was mounted here.
  private struct SysfsMount: ~Copyable {
    var wasTried = false
    var root: FileDescriptor?
  }

  /// Counts in the calling thread's namespace.
  package init() throws(HostNetworkError) {
    namespace = try? NetworkNamespace.own()
    offloads = try Offloads()
  }

  /// The queues of an interface as they are now.
  ///
  /// Where no sysfs can be had it is what the driver tells or, if it does not, what was allocated.
  package func counts(of link: Link) throws(HostNetworkError) -> QueueCounts {
    if let counts = Self.counts(of: link, below: "/sys") ?? countsInOwnFiles(of: link) {
      return counts
    }
    let channels = try offloads.channels(link.name)
    return QueueCounts(
      receive: max(1, channels?.receiveQueueCount ?? link.receiveQueueCount),
      transmit: max(1, channels?.transmitQueueCount ?? link.transmitQueueCount))
  }

  private func countsInOwnFiles(of link: Link) -> QueueCounts? {
    own.withLock { own in
      if !own.wasTried {
        own.wasTried = true
        own.root = mount()
      }
      guard let root = own.root?.rawValue else { return nil }
      return Self.counts(of: link, below: "/proc/self/fd/\(root)")
    }
  }

  private func mount() -> FileDescriptor? {
    let root = try? namespace?.run { () throws(HostNetworkError) in
      try shimCall("mount", subject: "sysfs") { clinux_mount_sysfs() }
    }
    return root.map { FileDescriptor(owning: $0) }
  }

  /// What a sysfs says; nil if it does not show this very interface.
  private static func counts(of link: Link, below root: String) -> QueueCounts? {
    let directory = "\(root)/class/net/\(link.name)"
    // Another namespace can have an interface with the same name and number.
    guard text(of: "\(directory)/ifindex") == "\(link.index.rawValue)",
      link.mac == nil || text(of: "\(directory)/address") == link.mac?.description
    else { return nil }
    let receive = count("\(directory)/queues/rx-")
    let transmit = count("\(directory)/queues/tx-")
    guard receive > 0, transmit > 0 else { return nil }
    return QueueCounts(receive: receive, transmit: transmit)
  }

  private static func text(of file: String) -> String? {
    guard let descriptor = try? FileDescriptor.open(file, flags: O_RDONLY),
      let text = try? descriptor.read(limit: 128, subject: file)
    else { return nil }
    return String(text.prefix { $0 != "\n" })
  }

  /// How many files there are that are named so and numbered from 0 on.
  private static func count(_ path: String) -> Int {
    var number = 0
    while unsafe access("\(path)\(number)", F_OK) == 0 { number += 1 }
    return number
  }
}
