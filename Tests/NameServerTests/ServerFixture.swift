// SPDX-License-Identifier: Apache-2.0

import DNS
import Foundation
import Inet
import NameServer
import Synchronization
import TestSupport
import Testing

/// Parses an IPv4 address literal, returning 0.0.0.0 if it is invalid.
func address(_ text: String) -> IPv4Address { IPv4Address(text) ?? IPv4Address(bits: 0) }

func name(_ text: String) -> DomainName { DomainName(text) ?? .root }

/// Builds a DNS table from name and address pairs.
func table(_ names: KeyValuePairs<String, String>) throws -> NameTable {
  var registry = NameRegistry(name: PeerName(bits: 1), random: SeededGenerator(seed: testSeed()))
  for (index, entry) in names.enumerated() {
    try registry.add(entry.key, address(entry.value), for: "container\(index)")
  }
  return registry.table
}

/// A clock that moves only when a test advances it.
final class ManualClock: Sendable {
  private let time = Mutex(Duration.seconds(1000))

  var now: Duration { time.withLock { $0 } }

  func advance(by duration: Duration) { time.withLock { $0 += duration } }
}

/// A `NameServer` with its own loopback /24, port and resolv.conf.
///
/// Upstream servers use the same port on other addresses of that subnet.
final class ServerFixture: Sendable {
  /// The timeout of an upstream attempt, by `clock`.
  static let timeout = Duration.milliseconds(40)

  let clock: ManualClock
  let port: UInt16
  let server: NameServer
  private let base: UInt32
  private let file: String
  private let box: Box

  private final class Box: Sendable { let notes = Mutex<[NameServerEvent]>([]) }

  /// Starts a server with records for `web` (10.32.0.5) and `big` (50 addresses).
  init(
    servers: [Int] = [], isListening: Bool = true,
    _ configure: (inout NameServer.Options) -> Void = { _ in }
  ) throws {
    port = UInt16(uniqueNumber(in: 20_000...32_000))
    let base = 0x7F00_0000 | uniqueNumber(in: 1...0xFFFE) << 8
    self.base = base
    file = NSTemporaryDirectory() + "resolv-\(UUID().uuidString).conf"
    var registry = NameRegistry(name: PeerName(bits: 1), random: SeededGenerator(seed: testSeed()))
    try registry.add("web.weave.local", address("10.32.0.5"), for: "web")
    for index in 0..<50 as Range<UInt32> {
      try registry.add("big.weave.local", IPv4Address(bits: 0x0A20_0100 + index), for: "b\(index)")
    }
    try ServerFixture.write(servers.map { IPv4Address(bits: base + UInt32($0)) }, to: file)
    var options = NameServer.Options(resolverFile: file)
    options.port = port
    options.upstreamPort = port
    options.timeout = ServerFixture.timeout
    let clock = ManualClock()
    self.clock = clock
    options.clock = { clock.now }
    options.retryInterval = .milliseconds(100)
    configure(&options)
    let box = Box()
    server = try NameServer(options, table: registry.table) { note in
      box.notes.withLock { $0.append(note) }
    }
    self.box = box
    if isListening { try listen(at: [home]) }
  }

  deinit {
    server.stop()
    try? FileManager.default.removeItem(atPath: file)
  }

  /// Returns an address in the fixture's loopback subnet.
  func local(_ index: Int) -> IPv4Address { IPv4Address(bits: base + UInt32(index)) }

  /// The default listen address.
  var home: IPv4Address { local(1) }

  func place(_ index: Int) -> SocketAddress { SocketAddress(local(index), port: port) }

  var notes: [NameServerEvent] { box.notes.withLock { $0 } }

  func listen(at addresses: Set<IPv4Address>) throws {
    let before = notes.count
    server.listen(at: addresses)
    try wait("listening") {
      let new = notes.dropFirst(before)
      return addresses.allSatisfy { new.contains(.listening(SocketAddress($0, port: port))) }
    }
  }

  func wait(_ what: String, until condition: () -> Bool) throws {
    if becomesTrue(condition) { return }
    throw TestFailure("waited a minute in vain: \(what); notes: \(notes)")
  }

  /// Replaces resolv.conf atomically, by renaming a new file, and lets its next check fall due.
  func replaceServers(_ servers: [Int]) throws {
    try ServerFixture.write(servers.map(local), to: file + ".new")
    try replace(file, by: file + ".new")
    clock.advance(by: .milliseconds(60))
  }

  func removeFile() throws { try FileManager.default.removeItem(atPath: file) }

  private static func write(_ servers: [IPv4Address], to file: String) throws {
    let lines = servers.map { "nameserver \($0)\n" }.joined()
    try "# Made by a test.\n\(lines)".write(toFile: file, atomically: false, encoding: .utf8)
  }

  // MARK: Queries

  static func query(
    _ text: String, _ type: RecordType = .a, size: UInt16? = nil, identifier: UInt16 = 77
  ) -> DNSMessage {
    DNSMessage(
      identifier: identifier, flags: .recursionDesired, questions: [DNSQuestion(name(text), type)],
      extensions: size.map { EDNSRecord(udpSize: $0) })
  }

  /// Queries over a connected socket, which accepts responses only from the queried address.
  func sendQuery(
    _ text: String, _ type: RecordType = .a, over transport: DNSTransport = .udp,
    size: UInt16? = nil, at index: Int = 1
  ) throws -> DNSMessage {
    let query = ServerFixture.query(text, type, size: size)
    let socket = try TestSocket(transport)
    try socket.connect(to: place(index))
    var answer: [UInt8]?
    if transport == .udp {
      socket.send(query.bytes())
      answer = socket.receive()
    } else {
      socket.send(TCPMessageFramer.framed(query.bytes()) ?? [])
      answer = try socket.nextMessage()
    }
    let message = try DNSMessage(#require(answer, "no answer for \(text); notes: \(notes)"))
    #expect(message.identifier == 77 && message.questions == query.questions)
    return message
  }
}

extension TestSocket {
  /// Reads one DNS message from TCP and discards any excess. Returns nil on timeout or EOF.
  func nextMessage() throws -> [UInt8]? {
    var stream = TCPMessageFramer()
    while let bytes = receive(), !bytes.isEmpty {
      stream.append(bytes)
      if let message = try stream.next() { return message }
    }
    return nil
  }
}

extension DNSMessage {
  /// The addresses of the A records in the answer section, in order.
  var addresses: [IPv4Address] {
    answers.filter { $0.type == .a && $0.data.count == 4 }.map {
      IPv4Address(bits: $0.data.reduce(0) { $0 << 8 | UInt32($1) })
    }
  }
}
