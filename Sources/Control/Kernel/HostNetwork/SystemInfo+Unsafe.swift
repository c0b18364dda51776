// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import FoundationEssentials
internal import Glibc
package import Inet

/// A snapshot of the machine's cores and network, plus process-level helpers.
///
/// Proof of safety: all buffers are local and passed with their lengths.
@safe
package struct SystemInfo: Sendable {
  /// Cores this process may run on, ascending.
  package let cores: [Int]
  package let links: [Link]
  /// IPv4 addresses, keyed by interface name.
  package let addresses: [String: [IPv4Address]]
  /// The IPv4 and IPv6 addresses usable for the underlay, keyed by interface name.
  package let underlayAddresses: [String: [UnderlayAddress]]
  /// Route destinations, except the default route and routes through `weft0`.
  package let routes: [IPv4Prefix]
  /// The host's unconnected UDP sockets; empty if they cannot be listed.
  package let udpReceivers: [SocketAddress]
  /// The kind of each interface's shaping qdisc; empty if the qdiscs cannot be listed.
  package let shapers: [InterfaceIndex: String]
  private let receiveQueueCounts: [String: Int]

  package init() throws(HostNetworkError) {
    var numbers = [UInt32](repeating: 0, count: 1024)
    let count = unsafe clinux_allowed_cores(0, &numbers, numbers.count)
    guard count > 0 else {
      throw .system(SystemError(call: "sched_getaffinity", errno: -count, subject: "weftd"))
    }
    cores = numbers.prefix(Int(count)).map { Int($0) }
    var netlink = try NetlinkSocket()
    links = try netlink.links()
    var counts: [String: Int] = [:]
    let queues = try ActiveQueueCountReader()
    // Skip container veths: they are never the underlay, and hundreds would delay startup.
    for link in links where !RecoveredAttachments.isHostEndName(link.name) {
      counts[link.name] = try? queues.counts(of: link).receive
    }
    receiveQueueCounts = counts
    let names = Dictionary(links.map { ($0.index, $0.name) }) { first, _ in first }
    underlayAddresses = Dictionary(grouping: try netlink.underlayAddresses()) {
      names[$0.interface] ?? ""
    }
    .mapValues { $0.map(\.prefix.address) }
    addresses = underlayAddresses.mapValues { $0.compactMap(\.ipv4) }.filter { !$0.value.isEmpty }
    let overlay = links.first { $0.name == "weft0" }?.index
    routes = ((try? netlink.routes()) ?? []).filter { route in
      // A multipath route has no single output interface.
      route.kind == .unicast && !route.isDefault
        && (overlay == nil || route.outInterface != overlay)
    }.map(\.destination)
    udpReceivers = (try? BoundUDPSocket.all()) ?? []
    shapers = (try? netlink.shapers()) ?? [:]
  }

  /// Returns an interface's RX queue count, or nil if it does not exist.
  package func queueCount(of interface: String) -> Int? {
    links.first { $0.isNamed(interface) }.flatMap { receiveQueueCounts[$0.name] }
  }

  /// Sets the CPU affinity of the calling thread and of threads that it starts later.
  package func restrict(to cores: [Int]) {
    let numbers = cores.map { UInt32($0) }
    _ = unsafe clinux_restrict_thread(0, numbers, numbers.count)
  }

  /// Re-executes this binary with its original CPU affinity and only the standard descriptors.
  /// Returns only on failure.
  package func restartProcess() -> SystemError {
    restrict(to: cores)
    let files: FileManager = FileManager.default
    for name in (try? files.contentsOfDirectory(atPath: "/proc/self/fd")) ?? [] {
      if let open = Int32(name), open > 2 { _ = fcntl(open, F_SETFD, FD_CLOEXEC) }
    }
    // Reset the signal mask, in which Dispatch has blocked the signals that it handles.
    var signals = sigset_t()
    unsafe sigemptyset(&signals)
    unsafe sigaddset(&signals, SIGHUP)
    unsafe pthread_sigmask(SIG_SETMASK, &signals, nil)
    // Use the real path, so that the process keeps its name.
    let path: String = (try? files.destinationOfSymbolicLink(atPath: "/proc/self/exe")) ?? ""
    unsafe execv(path, CommandLine.unsafeArgv)
    return SystemError(call: "execv", errno: errno, subject: path)
  }

  /// Blocks SIGHUP in this thread and later ones, so that an early signal stays pending instead of
  /// terminating the process.
  package static func blockSIGHUP() {
    var signals = sigset_t()
    unsafe sigemptyset(&signals)
    unsafe sigaddset(&signals, SIGHUP)
    unsafe pthread_sigmask(SIG_BLOCK, &signals, nil)
  }

  /// Returns free heap memory to the kernel. Each thread's arena otherwise keeps its peak size.
  package static func trimMemory() { clinux_trim_memory() }

  /// Raises the open file limit to the hard limit and returns it. Each port needs four or more
  /// descriptors.
  @discardableResult
  package static func raiseOpenFileLimit() -> Int {
    var limit = rlimit()
    guard unsafe getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 else {
      return 0
    }
    limit.rlim_cur = limit.rlim_max
    _ = unsafe setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
    _ = unsafe getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
    return Int(clamping: limit.rlim_cur)
  }

  /// The kernel's ID of the calling thread. Needs no system call.
  package static var threadID: Int32 { clinux_identifier_of_thread(UInt64(pthread_self())) }

  /// Disables core dumps and unprivileged ptrace for this process. Returns whether that succeeded.
  ///
  /// Its files in `/proc` are then owned by root.
  @discardableResult
  package static func forbidDumps() -> Bool { clinux_forbid_dumps() == 0 }

  package static var isRoot: Bool { geteuid() == 0 }

  package static var hostName: String {
    var name = [CChar](repeating: 0, count: 256)
    guard unsafe gethostname(&name, name.count - 1) == 0 else { return "" }
    return String(decoding: name.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }
}
