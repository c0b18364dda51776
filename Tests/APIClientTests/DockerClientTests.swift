// SPDX-License-Identifier: Apache-2.0

import DockerClient
import Testing

@Suite struct DockerClientTests {
  private func failure(at path: String, timeout: Duration = .seconds(60)) -> DockerError? {
    let client = DockerClient(socketPath: path, timeout: timeout) { _ in false }
    return #expect(throws: DockerError.self) { try client.send("GET", "/info") }
  }

  @Test(arguments: ["/nonexistent/docker.sock", "/dev/null"])
  func aMissingSocketHasNoListener(path: String) {
    #expect(failure(at: path)?.hasNoListener == true)
  }

  @Test(arguments: ["", "HTTP/1.0 500 Internal Server Error\r\nContent-Length: 0\r\n\r\n"])
  func aSlowOrFailingEngineHasAListener(answer: String) throws {
    let (error, _) = try ScriptedServer.saying(answer, isPatient: true) {
      failure(at: $0, timeout: .seconds(answer.isEmpty ? 2 : 60))
    }
    #expect(error?.hasNoListener == false)
  }
}
