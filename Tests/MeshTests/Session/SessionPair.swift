// SPDX-License-Identifier: Apache-2.0

import Sealing
import TestSupport

@testable import Mesh

/// Two ends of a session, connected by a byte stream that splits data at random points.
struct SessionPair {
  struct End {
    var session: SessionFramer
    var bodies: [[UInt8]] = []
    /// Bytes in flight to this end.
    var wire: [UInt8] = []
    var error: SessionError?
  }

  var dialler: End
  var acceptor: End
  var random: SeededGenerator

  init(_ dialler: SessionFramer, _ acceptor: SessionFramer, _ random: SeededGenerator) {
    self.dialler = End(session: dialler)
    self.acceptor = End(session: acceptor)
    self.random = random
    self.acceptor.wire = dialler.start
    self.dialler.wire = acceptor.start
  }

  /// Creates a pair whose feature payloads are the strings "dialler" and "acceptor".
  init(_ passwords: (String?, String?), _ random: SeededGenerator) {
    var random = random
    self.init(
      .made(isOutbound: true, passwords.0, "dialler", &random),
      .made(isOutbound: false, passwords.1, "acceptor", &random), random)
  }

  /// Delivers bytes until each end has drained its input or failed.
  mutating func run() {
    while dialler.canTake || acceptor.canTake {
      let isTowardsDialler = acceptor.canTake ? random.next() & 1 == 0 : true
      if isTowardsDialler && dialler.canTake {
        acceptor.wire += dialler.take(&random)
      } else {
        dialler.wire += acceptor.take(&random)
      }
    }
  }
}

extension SessionPair.End {
  var canTake: Bool { !wire.isEmpty && error == nil }

  /// Receives a random, usually small, chunk and returns the reply.
  mutating func take(_ random: inout SeededGenerator) -> [UInt8] {
    let most = [1, 2, 5, 40, 3000][random.number(below: 5)]
    let piece = Array(wire.prefix(1 + random.number(below: most)))
    wire.removeFirst(piece.count)
    do {
      let progress = try session.receive(piece)
      bodies += progress.bodies
      return progress.reply
    } catch {
      self.error = error
      return []
    }
  }
}

extension SessionFramer {
  /// Creates a session with a random key pair.
  static func made(
    isOutbound: Bool, _ password: String?, _ features: String, _ random: inout SeededGenerator
  ) -> SessionFramer {
    let options = SessionCodec.Options(
      isOutbound: isOutbound, password: password.map { Password(Array($0.utf8)) },
      keyPair: KeyPair(random: &random))
    return SessionFramer(options, features: Array(features.utf8))
  }
}
