// SPDX-License-Identifier: Apache-2.0

extension NameServer {
  /// Where a server gets its answers, and what it may hold.
  public struct Options: Sendable, Equatable {
    /// The file that names the servers to ask about names that are not ours (resolv.conf(5)).
    ///
    /// It is looked at whenever somebody asks for such a name, so that changes count at once.
    public var resolverFile: String
    /// The port that clients ask at.
    public var port: UInt16 = 53
    /// Descriptors of a predecessor's UDP sockets, which the server takes over.
    public var inheritedSockets: [Int32] = []
    /// The port of other servers, which the file cannot tell.
    public var upstreamPort: UInt16 = 53
    /// How long another server is waited for before the next one is asked as well; after four such
    /// times the client hears that nobody answers.
    public var timeout = Duration.seconds(1)
    /// Queries that other servers are asked at a time; a client may have as many as are free, and
    /// its others fail at once.
    public var openQueriesMax = 2000
    /// Clients that are connected by TCP at a time; for another one, the address that has most
    /// loses the one that was idle for longest.
    public var connectionsMax = 512
    /// How long a client that is connected may neither ask nor take its answers.
    public var idleTime = Duration.seconds(10)
    /// How long to wait before an address that somebody else listens at is tried again.
    public var retryInterval = Duration.seconds(5)

    /// What suits most hosts.
    public init(resolverFile: String = "/etc/resolv.conf") { self.resolverFile = resolverFile }
  }
}
