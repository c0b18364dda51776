// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
import Mesh
import Sealing
import Testing

@Suite struct NoiseTests {
  private static let fixtures = URL(filePath: #filePath).deletingLastPathComponent()
    .appending(path: "../../Fixtures/noise").standardized

  private static func key(_ byte: UInt8) -> KeyPair {
    KeyPair(privateKey: [UInt8](repeating: byte, count: 32))
  }

  private static func ends() -> [NoiseHandshake] {
    [1, 3].map {
      NoiseHandshake(
        isInitiator: $0 == 1, staticKey: key($0), ephemeralKey: key($0 + 1), prologue: [])
    }
  }

  @Test func publishedVectorMatches() throws {
    let data = try Data(contentsOf: Self.fixtures.appending(path: "cacophony-xx.json"))
    let vector = try #require(try JSONSerialization.jsonObject(with: data) as? [String: Any])
    func field(_ name: String) -> [UInt8] { hexadecimal(vector[name] as? String ?? "") }
    let messages = try #require(vector["messages"] as? [[String: String]])
      .map { $0.mapValues(hexadecimal) }
    try #require(messages.count == 6)
    var ends = ["init", "resp"].map {
      NoiseHandshake(
        isInitiator: $0 == "init", staticKey: KeyPair(privateKey: field("\($0)_static")),
        ephemeralKey: KeyPair(privateKey: field("\($0)_ephemeral")),
        prologue: field("\($0)_prologue"))
    }
    for index in 0..<3 {
      let written = try ends[index % 2].write(messages[index]["payload"] ?? [])
      #expect(written == messages[index]["ciphertext"])
      #expect(try ends[1 - index % 2].read(written) == messages[index]["payload"])
    }
    #expect(ends.allSatisfy { $0.hash == field("handshake_hash") })
    var sessions = try ends.map { try #require($0.split()) }
    for index in 3..<6 {
      let written = sessions[index % 2].sending.seal(messages[index]["payload"] ?? [])
      #expect(written == messages[index]["ciphertext"])
      #expect(sessions[1 - index % 2].receiving.open(written[...]) == messages[index]["payload"])
    }
    #expect(sessions[0].exportedKey == sessions[1].exportedKey)
  }

  @Test func lowOrderPointEndsTheHandshake() throws {
    var responder = Self.ends()[1]
    _ = try responder.read([UInt8](repeating: 0, count: 32))
    #expect(throws: NoiseHandshake.Failure.weakPublicKey) { try responder.write([]) }
    #expect(throws: NoiseHandshake.Failure.malformed) { try responder.write([]) }
    #expect(responder.split() == nil)
  }

  @Test(arguments: [0, 65_518, 65_519, 65_520, 200_000])
  func longBodyCannotBeTruncatedOrReplayed(length: Int) throws {
    var ends = Self.ends()
    for index in 0..<3 { _ = try ends[1 - index % 2].read(ends[index % 2].write([])) }
    var sessions = try ends.map { try #require($0.split()) }
    let body = [UInt8](repeating: 5, count: length)
    let sealed = sessions[0].sending.seal(body)
    #expect(sealed.count == NoiseCipher.sealedLength(of: length))
    #expect(sessions[1].receiving.open(sealed.prefix(sealed.count / 65_535 * 65_535)) == nil)
    #expect(sessions[1].receiving.open(sealed[...]) == body)
    #expect(sessions[1].receiving.open(sealed[...]) == nil)
  }

  /// Needs the Debian package `python3-dissononce`.
  @Test(arguments: [true, false], [true, false])
  func dissononceIsAPeer(isOutbound: Bool, hasPassword: Bool) throws {
    let features = HandshakeFeatureMap(["Name": "02:00:00:00:00:02"])
    let (peer, input, output) = (Process(), Pipe(), Pipe())
    peer.executableURL = URL(filePath: "/usr/bin/python3")
    peer.arguments = [
      Self.fixtures.appending(path: "peer.py").path, isOutbound ? "responder" : "initiator",
      features.gob.map { String(format: "%02x", $0) }.joined(),
    ]
    (peer.standardInput, peer.standardOutput) = (input, output)
    try peer.run()
    defer { try? input.fileHandleForWriting.close() }

    let identity = ListJudge().identity(1)
    var options = SessionCodec.Options(
      isOutbound: isOutbound, password: hasPassword ? Password([1]) : nil, keyPair: Self.key(9))
    (options.identity, options.name) = (identity, MachineNetwork.name(1))
    var codec = SessionCodec(options, features: HandshakeFeatureMap([:]))
    let message = (0..<70_000).map { UInt8(truncatingIfNeeded: $0) }
    var (unsent, events) = (codec.start(), [SessionCodec.Event]())
    while events.count < 2 {
      let received = Array(output.fileHandleForReading.availableData)
      try #require(!received.isEmpty, "the peer has exited")
      let progress = try codec.receive(received)
      events += progress.events
      unsent += progress.reply
      if progress.outcome != nil { unsent += try codec.seal(.gossip, message) }
      if !unsent.isEmpty { try input.fileHandleForWriting.write(contentsOf: unsent) }
      unsent = []
    }
    let echo = SessionCodec.Event.message(.gossip, payload: message + identity.credential)
    #expect(events == [.features(features), echo])
  }
}
