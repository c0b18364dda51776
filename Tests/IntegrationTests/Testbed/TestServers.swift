// SPDX-License-Identifier: Apache-2.0

import Foundation

/// Runs servers that reply with their name on TCP and UDP ports 80 and 81, and clients for them.
final class TestServers {
  private var processes: [RunningProcess] = []

  /// The server script. After SIGUSR1 it answers HTTP with 503. An @ in its name expands to the
  /// client's address.
  ///
  /// The signal is blocked and awaited. A handler would not run if a connection's thread received
  /// the signal, because Python runs handlers only in the main thread, which would stay asleep.
  private static let server: String = """
    import signal, socketserver as s, sys, threading
    name, status = sys.argv[1].encode() + b"\\n", [200]
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    def told(handler): return name.replace(b"@", handler.client_address[0].encode())
    class Stream(s.StreamRequestHandler):
        def handle(self):
            for line in self.rfile:
                if line == b"?\\n": self.wfile.write(told(self))
                if line == b"\\r\\n":
                    return self.wfile.write(b"HTTP/1.0 %d\\r\\n\\r\\n" % status[-1])
    class Datagram(s.DatagramRequestHandler):
        def handle(self): self.wfile.write(told(self))
    for port in 80, 81:
        for one in s.ThreadingTCPServer(("", port), Stream), s.UDPServer(("", port), Datagram):
            threading.Thread(target=one.serve_forever, daemon=True).start()
    print("ready", flush=True)
    while signal.sigwait([signal.SIGUSR1]): status.append(503)
    """

  /// The client script. It runs hundreds of times; skipping `site` and `socket` halves its startup
  /// time.
  private static let client: String = """
    import _socket as s, sys, time
    kind, host, port, count, patience = sys.argv[1:]
    for _ in range(int(count)):
        one = s.socket(s.AF_INET, s.SOCK_DGRAM if kind == "udp" else s.SOCK_STREAM)
        one.settimeout(float(patience))
        try:
            one.connect((host, int(port)))
            while one.send(b"?\\n"):
                print(one.recv(99).decode().strip(), flush=True)
                if kind != "stream": break
                time.sleep(0.01)
        except ConnectionRefusedError: print("refused", flush=True)
        except OSError: print("silence", flush=True)
        one.close()
    """

  deinit { for process in processes { process.stop(with: SIGKILL) } }

  @discardableResult
  func serve(_ name: String, in namespace: TestNamespace) throws -> RunningProcess {
    let process = try namespace.start(["/usr/bin/python3", "-Sc", Self.server, name])
    processes.append(process)
    try process.expect("ready", within: .seconds(30))
    return process
  }

  /// Starts a client with `tcp|udp|stream HOST PORT COUNT SECONDS`; it prints each answer.
  func start(_ line: String, in namespace: TestNamespace) throws -> RunningProcess {
    let process = try namespace.start(["/usr/bin/python3", "-Sc", Self.client] + words(line))
    processes.append(process)
    try Self.expectProgress(process)
    return process
  }

  /// Waits until the client has printed more output than a single failure would produce.
  static func expectProgress(_ client: RunningProcess) throws {
    let before = client.output.count
    try eventually("the client goes on", within: .seconds(40)) { client.output.count > before + 16 }
  }

  /// Queries `tcp|udp HOST PORT` `count` times and returns how often each reply occurred.
  static func sendQuery(
    _ client: TestNamespace, _ target: String, count: Int = 1, timeout: Double = 10
  ) throws -> [String: Int] {
    let arguments = words("\(target) \(count) \(timeout)")
    let lines = try client.run(["/usr/bin/python3", "-Sc", Self.client] + arguments)
    return lines.split(separator: "\n").reduce(into: [:]) { $0[String($1), default: 0] += 1 }
  }

  /// Polls until the set of replies equals the space-separated `answers`.
  static func expect(
    _ answers: String, _ client: TestNamespace, _ target: String, count: Int = 1
  ) throws {
    var last: [String: Int] = [:]
    do {
      try eventually("\(target) answers \(answers)", within: .seconds(30)) {
        last = try sendQuery(
          client, target, count: count, timeout: answers == "silence" ? 0.15 : 0.5)
        return Set(last.keys) == Set(words(answers))
      }
    } catch {
      throw TestbedError("\(error); it answers \(last)")
    }
  }

  /// Polls until a query gets no reply and `host` counts a refusal by a policy meanwhile.
  static func expectRefusal(by host: TestHost, _ client: TestNamespace, _ target: String) throws {
    try eventually("host \(host.place.name) refuses \(target)", within: .seconds(30)) {
      let before = try host.status().dropped("policyRefused")
      return try sendQuery(client, target, timeout: 0.15) == ["silence": 1]
        && host.status().dropped("policyRefused") > before
    }
  }
}

extension TestHost {
  /// Calls `isUnanswered` once, and throws unless it holds and the host counts a drop for `reason`.
  func expectDrop(_ reason: String, _ isUnanswered: () throws -> Bool) throws {
    let before = try status().dropped(reason)
    guard try isUnanswered() else { throw TestbedError("an answer came instead of \(reason)") }
    try eventually("host \(place.name) counts \(reason)") { try status().dropped(reason) > before }
  }

  /// Runs a `weft` command and returns its output. Throws if it fails.
  @discardableResult
  func order(_ line: String) throws -> String {
    let outcome = try sendQuery(words(line))
    guard outcome.status == 0 else { throw TestbedError("\(outcome)") }
    return outcome.output.trimmingCharacters(in: .newlines)
  }

  /// Applies a policy whose specification is one line of YAML.
  func apply(policy name: String, _ spec: String) throws {
    let text = """
      apiVersion: networking.k8s.io/v1
      kind: NetworkPolicy
      metadata: {name: \(name)}
      spec: {\(spec)}
      """
    try order("policy apply \(try writeConfig(text, name: "policy.yaml"))")
  }
}
