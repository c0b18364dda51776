// SPDX-License-Identifier: Apache-2.0

// Fuzz targets and the invariants that they check.
//
// Each target takes arbitrary bytes and throws a `Violation` if an invariant fails. `../Fuzzer`
// searches for inputs that throw or trap, and `../FuzzTests` replays the inputs saved in
// `../Corpora`.
//
// `FuzzTarget` lists the targets, and its extensions implement them. Types named `Plain…` are
// simple reference implementations for differential testing. Types named `…Harness` interpret the
// input as a script for stateful code.

/// An entry point for the fuzzer. The raw value names its corpus directory.
package enum FuzzTarget: String, CaseIterable, Sendable {
  /// Packet header parsers and writers.
  case headers
  /// The Internet checksum, including partial sums and incremental updates.
  case checksum
  /// VXLAN decapsulation.
  case opening
  /// The flow hash.
  case flow
  /// Sleeve parsing, and a worker with sleeve links.
  case sleeve
  /// ESP parsing, and a worker with encrypted links.
  case esp
  /// Packet encryption and replay protection.
  case sealing
  /// A connection's overlay selection state machine.
  case overlay
  /// Forwarding and frame accounting in a worker.
  case worker
  /// Extension headers, fragments and neighbour discovery against isolation and a policy.
  case ipv6
  /// GSO packets and partial checksums from a packet socket.
  case gso
  /// The memif handshake and rings.
  case memif
  case toml
  case configuration
  case netlink
  /// Dumps of other programs' nftables rules.
  case nftables
  /// The record of an attachment in an interface's alias.
  case attachment
  /// Mesh session handshake and framing.
  case link
  /// The Noise handshake of protocol version 3.
  case handshake
  case gob
  /// Mesh handshake features, gossip envelopes and topology updates.
  case topology
  /// Policy files in YAML or JSON, and their compiled filters.
  case policy
  /// Gossip of the replicated cluster state: policies, services and containers.
  case directory
  /// DNS queries from containers.
  case query
  /// DNS responses from upstream servers.
  case answer
  /// Invitation tokens and key files.
  case token
  /// Handshake credentials and membership gossip.
  case certificate
  /// The candidates in an offer of a direct path.
  case candidates
  /// The search for a direct path, driven by a peer's offers and probes.
  case probes
  /// The records of frames over TCP.
  case stream
  /// The client and the server of API requests through the mesh.
  case requests
  /// Requests to the cluster's Docker socket, and the lists that other hosts send for it.
  case discovery

  package func run(_ bytes: [UInt8]) throws {
    switch self {
    case .headers: try FuzzTarget.headers(bytes)
    case .checksum: try FuzzTarget.checksum(bytes)
    case .opening: try FuzzTarget.opening(bytes)
    case .flow: try FuzzTarget.flow(bytes)
    case .sleeve: try FuzzTarget.sleeve(bytes)
    case .esp: try FuzzTarget.esp(bytes)
    case .sealing: try FuzzTarget.sealing(bytes)
    case .overlay: try FuzzTarget.overlay(bytes)
    case .worker: try FuzzTarget.worker(bytes)
    case .ipv6: try FuzzTarget.ipv6(bytes)
    case .gso: try FuzzTarget.gso(bytes)
    case .memif: try FuzzTarget.memif(bytes)
    case .toml: try FuzzTarget.toml(bytes)
    case .configuration: try FuzzTarget.configuration(bytes)
    case .netlink: try FuzzTarget.netlink(bytes)
    case .nftables: try FuzzTarget.nftables(bytes)
    case .attachment: try FuzzTarget.attachment(bytes)
    case .link: try FuzzTarget.link(bytes)
    case .handshake: try FuzzTarget.handshake(bytes)
    case .gob: try FuzzTarget.gob(bytes)
    case .topology: try FuzzTarget.topology(bytes)
    case .policy: try FuzzTarget.policy(bytes)
    case .directory: try FuzzTarget.directory(bytes)
    case .query: try FuzzTarget.query(bytes)
    case .answer: try FuzzTarget.answer(bytes)
    case .token: try FuzzTarget.token(bytes)
    case .certificate: try FuzzTarget.certificate(bytes)
    case .candidates: try FuzzTarget.candidates(bytes)
    case .probes: try FuzzTarget.probes(bytes)
    case .stream: try FuzzTarget.stream(bytes)
    case .requests: try FuzzTarget.requests(bytes)
    case .discovery: try FuzzTarget.discovery(bytes)
    }
  }
}

/// A failed invariant.
package struct Violation: Error, CustomStringConvertible {
  package let description: String
}

/// Throws a `Violation` unless the condition holds.
func hold(_ isKept: Bool, _ promise: @autoclosure () -> String) throws {
  guard isKept else { throw Violation(description: promise()) }
}

/// A cursor over fuzzer input. Integers read past the end are zero.
struct Reading {
  private var rest: ArraySlice<UInt8>

  init(_ bytes: [UInt8]) {
    rest = bytes[...]
  }

  var isAtEnd: Bool { rest.isEmpty }

  mutating func byte() -> UInt8 { rest.popFirst() ?? 0 }

  mutating func number() -> UInt16 { UInt16(byte()) << 8 | UInt16(byte()) }

  /// Consumes up to `count` bytes.
  mutating func bytes(_ count: Int) -> [UInt8] {
    defer { rest = rest.dropFirst(count) }
    return Array(rest.prefix(count))
  }
}
