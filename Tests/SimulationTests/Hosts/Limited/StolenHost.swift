// SPDX-License-Identifier: Apache-2.0

import ControlPlaneTestSupport
import Config
import Foundation
import Inet
import Logging
import Membership
import Synchronization
import TestSupport
import Testing
import Transport

@testable import Components
@testable import Mesh
@testable import MeshComponents

/// Holds sessions with real members, by the keys of a host whose daemon has been stopped.
final class StolenHost {
  struct Setup: Decodable {
    /// The directory of the host's keys.
    let keys: String
    /// The addresses and ports of two members.
    let members: [String]
    /// The addresses of all containers.
    let addresses: [String]
    /// API requests, as `METHOD PATH BODY`.
    let queries: [String]
    /// The file for the plaintext of all that the members send.
    let received: String
  }

  private final class Inbox: Sendable {
    let inputs = Mutex<[MeshInput]>([])
  }

  let setup: Setup
  let enrolment: Enrolment
  private(set) var mesh: MeshStateMachine
  private(set) var received: [UInt8] = []
  private let inbox = Inbox()
  private let transport: NIOMeshTransport

  private var now: MeshInstant { MeshInstant(nanoseconds: DispatchTime.now().uptimeNanoseconds) }

  /// `template` has the channels and features of a daemon.
  init(_ setup: Setup, template: MeshStateMachine.Options) throws {
    var random = SeededGenerator(seed: testSeed())
    var settings = Configuration.Mesh(nickname: "")
    settings.keysDirectory = setup.keys
    self.setup = setup
    enrolment = try #require(KeyDirectory(settings)).open(
      name: .unknown, nickname: "", random: &random)
    var options: MeshStateMachine.Options = template
    (options.name, options.nickname) = (enrolment.host.name, enrolment.host.nickname)
    (options.prefix, options.hasDiscovery) = (nil, false)
    options.identity = MeshIdentity(
      key: enrolment.keys.handshake,
      credential: enrolment.credential(lengthMax: MeshIdentity.credentialLengthMax),
      judge: RosterJudge(enrolment: enrolment, requiresPin: false) {
        Int(Date().timeIntervalSince1970)
      })
    options.identity?.isLimited = enrolment.host.isLimited
    mesh = MeshStateMachine(options, random: random)
    transport = try NIOMeshTransport(options: TransportOptions(), logger: Logger(label: "vps")) {
      [inbox] input in inbox.inputs.withLock { $0.append(input) }
    }
    let targets: [ConfiguredDialTarget] = try setup.members.map {
      .init(text: $0, addresses: [try #require(UnderlaySocketAddress($0))], hasPort: true)
    }
    handle(.connect(targets, isReplacing: true))
  }

  deinit { transport.stop() }

  /// Sends 16 messages every 64 ms, which is within the rate limit, unless `isFlood`.
  func send(_ messages: [HostTap.Message], to member: PeerName, isFlood: Bool = false) throws {
    for (index, (tag, payload)) in messages.enumerated() {
      let session: SessionIdentifier = try session(with: member)
      transport.send(
        try mesh.sessions.connections[session]?.codec.seal(tag, payload) ?? [], on: session)
      if !isFlood, index % 16 == 15 { run(milliseconds: 64) }
    }
  }

  @discardableResult
  func session(with member: PeerName) throws -> SessionIdentifier {
    var deadline = PollingDeadline(after: .seconds(120), interval: .zero)
    while mesh.sessions.sessionOfPeer[member] == nil, deadline.pause() { run(milliseconds: 100) }
    return try #require(mesh.sessions.sessionOfPeer[member], "no session with \(member)")
  }

  func run(milliseconds: Int) {
    for _ in 0..<milliseconds / 4 {
      Thread.sleep(forTimeInterval: 0.004)
      for input in inbox.inputs.withLock({ exchange(&$0, with: []) }) { handle(input) }
      handle(.deadline)
    }
  }

  private func handle(_ input: MeshInput) {
    if case .received(let session, let bytes) = input {
      var codec: SessionCodec? = mesh.sessions.connections[session]?.codec
      for case .message(_, let payload) in (try? codec?.receive(bytes))?.events ?? [] {
        received += payload
      }
      transport.consumed(bytes.count, on: session)
    }
    for effect in mesh.handle(input, now: now) {
      switch effect {
      case .dial(let session, let address): transport.dial(session, address)
      case .send(let session, let bytes): transport.send(bytes, on: session)
      case .close(let session): transport.close(session)
      default: break
      }
    }
  }
}
