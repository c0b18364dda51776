// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A TCP connection as machine and transport name it; numbers are never used twice.
public struct SessionIdentifier: Hashable, Sendable, BitwiseCopyable {
  /// The number.
  ///
  /// The machine counts those that it dials from 1, the transport marks those that it accepts with
  /// bit 63.
  public let number: UInt64

  /// Wraps a number.
  public init(_ number: UInt64) { self.number = number }
}

/// What happens to the mesh from outside.
public enum MeshInput: Sendable {
  /// Somebody dialled us.
  case accepted(SessionIdentifier, remote: UnderlaySocketAddress, local: UnderlaySocketAddress)
  /// What we dialled answered.
  case dialed(SessionIdentifier, remote: UnderlaySocketAddress, local: UnderlaySocketAddress)
  /// What we dialled did not answer; the text says why.
  case dialFailed(SessionIdentifier, reason: String)
  /// Bytes arrived, in order.
  case received(SessionIdentifier, [UInt8])
  /// The other end, or the transport, closed the connection; the text says why.
  case closed(SessionIdentifier, reason: String)
  /// A special frame came from a neighbour.
  case special(OverlayControlFrame)
  /// A router says that a datagram which may not be fragmented was longer than the path to its
  /// outer `destination` carries, `pathMTU` bytes with all headers.
  case datagramTooLong(destination: UnderlaySocketAddress, pathMTU: Int)
  /// The underlay carries IP packets of so many bytes from now on.
  case underlayMTU(Int)
  /// This host has addresses of that family alone from now on; nil: of both, or it is not known.
  case onlyFamily(AddressFamily?)
  /// Our containers may send IP packets of so many bytes from now on.
  case overlayMTU(Int)
  /// The key that opens what comes from a neighbour by an overlay is nearly used up.
  case keyUsed(PeerName, OverlayKind)
  /// What `MeshEffect.keysAwaited` asked for last is so, but for keys of these neighbours that the
  /// data plane has no room for.
  case keysRead(except: Set<PeerName>)
  /// These are our passwords from now on.
  case passwords(PasswordRing)
  /// So much waits to be sent on a connection that more should wait here, or not any more.
  case congested(SessionIdentifier, Bool)
  /// The owner of a channel says something.
  case sendGossip(GossipChannel, [UInt8], to: GossipRecipients)
  /// The owner of a channel says that no peer can mean such a message, and why: the connection that
  /// it came over ends.
  case refuse(GossipMessage, problem: String)
  /// The owner of a channel answers `MeshEffect.digestWanted`.
  case digest(GossipChannel, GossipDigest)
  /// `nextDeadline` is reached.
  case deadline
  /// Be connected to these peers from now on, as well as to those before or, with `isReplacing`,
  /// instead of them.
  case connect([MeshTarget], isReplacing: Bool)
  /// A target's name means something else from now on: what is new is dialled at once, what stays
  /// is left alone.
  case redirect(MeshTarget)
  /// A peer has shown that it runs again: where it answered last is dialled at once.
  ///
  /// With an address, that is dialled like one that another peer has told of.
  case peerIsBack(PeerName, at: UnderlaySocketAddress? = nil)
  /// Somebody watches: neighbours are asked for `MeshReport.silentLinks`.
  case silentLinksWanted
  /// Dial these peers no more; what is connected stays so.
  case forget([MeshTarget])
}

/// A peer as the user names it.
public struct MeshTarget: Hashable, Sendable {
  /// As typed, `host` or `host:port`.
  public var text: String
  /// What `text` means now; empty if it does not resolve.
  public var addresses: [UnderlaySocketAddress]
  /// Whether `text` names a port.
  public var hasPort: Bool

  /// Describes a target.
  public init(text: String, addresses: [UnderlaySocketAddress], hasPort: Bool) {
    self.text = text
    self.addresses = addresses
    self.hasPort = hasPort
  }
}

/// What the mesh wants done, in order.
public enum MeshEffect: Sendable, Equatable {
  /// Connect to `remote`; the answer is `dialed` or `dialFailed`.
  case dial(SessionIdentifier, UnderlaySocketAddress)
  /// Send bytes, in order.
  case send(SessionIdentifier, [UInt8])
  /// Close at once, without sending what waits; no `closed` follows.
  case close(SessionIdentifier)
  /// Send a special frame to a neighbour; what it needs to know of the way is in `forwarding`.
  case probe(OverlayProbe)
  /// The picture of who reaches whom, or how, has changed: `forwarding` is to be read again.
  case forwardingChanged
  /// Neighbours are to be told of keys that `forwarding` has: they are as soon as `keysRead` says
  /// that no part of the data plane still works without these keys.
  case keysAwaited
  /// These peers are there, though perhaps only by name.
  case peersFound([PeerName])
  /// These peers are gone: whatever is kept about them is to be forgotten.
  case peersForgotten([PeerName])
  /// A message came on a channel, for its owner.
  case heard(GossipMessage)
  /// The owner of a channel is to tell all that it knows and the audience lacks, by
  /// `MeshInput.sendGossip`.
  case stateWanted(GossipChannel, by: GossipRecipients)
  /// The owner of a channel is to answer by `MeshInput.digest`, in any case.
  case digestWanted(GossipChannel)
  /// Something people want to read in a log.
  case note(MeshLogMessage)
}

/// A line for the log.
public struct MeshLogMessage: Sendable, Equatable {
  /// How much it matters.
  public enum Level: Sendable { case debug, info, warning }

  /// How much it matters.
  public var level: Level
  /// What happened, in a few words.
  public var text: String
  /// With whom and why, by name.
  public var details: [String: String]

  /// Makes a line.
  public init(_ level: Level, _ text: String, _ details: [String: String] = [:]) {
    self.level = level
    self.text = text
    self.details = details
  }
}

/// A version of IP.
public enum AddressFamily: Sendable {
  case ipv4, ipv6
}

extension UnderlayAddress {
  /// The version of IP that it is of.
  public var family: AddressFamily { isIPv6 ? .ipv6 : .ipv4 }
}
