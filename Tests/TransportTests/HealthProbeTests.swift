// SPDX-License-Identifier: Apache-2.0

import Inet
import NIOCore
import NIOPosix
import Testing

@testable import HealthChecks
@testable import Transport

struct HealthProbeTests {
  private final class Greeter: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer

    func channelActive(context: ChannelHandlerContext) {
      context.channel.writeAndFlush(ByteBuffer(string: "SSH-2.0-test\r\n"), promise: nil)
      context.close(promise: nil)
    }
  }

  /// The server shares the probes' event loop, so its banner races with the calling thread.
  @Test(arguments: [(nil, 1000), ("/", 0)] as [(String?, Int)])
  func aServerThatSpeaksFirstPassesOnlyTheTCPCheck(path: String?, expected: Int) async throws {
    let listener = try await ServerBootstrap(group: HealthProbe.loop)
      .childChannelInitializer { $0.pipeline.addHandler(Greeter()) }
      .bind(host: "127.0.0.1", port: 0).get()
    let port = UInt16(try #require(listener.localAddress?.port))
    let server = Inet.SocketAddress(IPv4Address(bits: 0x7F00_0001), port: port)
    var passed = 0
    for _ in 0..<1000 {
      passed += await withCheckedContinuation { result in
        HealthProbe(server, path: path, seconds: 60).run { result.resume(returning: $0 ? 1 : 0) }
      }
    }
    try await listener.close()
    #expect(passed == expected)
  }
}
