// SPDX-License-Identifier: Apache-2.0

public import Inet
internal import NIOCore

extension NameServer {
  /// The DNS server's ports, limits and timeouts.
  public struct Options: Sendable {
    /// The path of the `resolv.conf` that lists upstream servers. Changes apply immediately.
    public var resolverFile: String
    public var port: UInt16 = 53
    /// Listening sockets with a port of their own, keyed by the address that the firewall redirects
    /// to them. Like `listen(at:)` addresses, the keys are never used as upstream servers.
    public var redirects: [IPv4Address: Inet.SocketAddress] = [:]
    /// UDP descriptors handed over by the old daemon. The server takes ownership.
    public var inheritedSockets: [Int32] = []
    /// The port of upstream servers, which `resolv.conf` cannot specify.
    public var upstreamPort: UInt16 = 53
    /// The timeout per upstream attempt. After four attempts the client gets SERVFAIL.
    public var timeout = Duration.seconds(1)
    /// The maximum number of pending upstream queries, shared among clients by `FairShareQuota`.
    public var openQueriesMax = 2000
    /// The TCP connection limit. Beyond it, the address with the most connections loses its
    /// longest-idle one.
    public var connectionsMax = 512
    /// The idle timeout of TCP connections.
    public var idleTime = Duration.seconds(10)
    /// The delay before retrying a failed bind.
    public var retryInterval = Duration.seconds(5)
    /// The monotonic clock by which upstream queries time out and `resolverFile` is checked.
    package var clock: @Sendable () -> Duration = { NIODeadline.time }

    public init(resolverFile: String = "/etc/resolv.conf") { self.resolverFile = resolverFile }
  }
}
