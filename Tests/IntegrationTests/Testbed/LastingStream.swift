// SPDX-License-Identifier: Apache-2.0

/// A TCP stream of a few MB/s that runs until deinitialisation, or for five minutes.
final class LastingStream {
  private let ends: (receiver: RunningProcess, sender: RunningProcess)

  private static let script = """
    import socket, sys, time
    block, place = bytes(range(251)) * 400, (sys.argv[2], 5002)
    if sys.argv[1] == "send":
        connection = socket.create_connection(place)
        for _ in range(15000):
            connection.sendall(block)
            time.sleep(0.02)
    else:
        server = socket.create_server(place)
        print("ready", flush=True)
        stream = server.accept()[0].makefile("rb")
        while stream.read(len(block)) == block: print(flush=True)
    """

  init(from sender: TestContainer, to receiver: TestContainer) throws {
    let server = try receiver.namespace.start([
      "python3", "-c", Self.script, "take", receiver.address,
    ])
    try server.expect("ready")
    ends = (
      server, try sender.namespace.start(["python3", "-c", Self.script, "send", receiver.address])
    )
    try expectProgress()
  }

  deinit {
    ends.sender.stop()
    ends.receiver.stop()
  }

  /// Waits until more data has arrived intact.
  func expectProgress() throws {
    let before = ends.receiver.output.count
    try eventually("the stream goes on", within: .seconds(20)) {
      ends.receiver.output.count > before + 3
    }
  }
}
