// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import FoundationEssentials

/// A blocking client for the Docker Engine API.
package struct DockerClient: Sendable {
  /// The fields of `docker network inspect` that the proxy uses.
  struct Network: Decodable {
    let Driver: String
    let Options: [String: String]?
    let Labels: [String: String]?
    let IPAM: JSONValue?
  }

  private let socketPath: String
  private let timeout: Duration

  package init(socketPath: String, timeout: Duration = .seconds(120)) {
    (self.socketPath, self.timeout) = (socketPath, timeout)
  }

  func network(_ name: String) throws(ProxyError) -> Network? {
    try get("/networks/\(FormParameters.encoded(name))")
  }

  /// Returns nil on status 404.
  func get<Value: Decodable>(_ path: String) throws(ProxyError) -> Value? {
    let body: [UInt8]
    do { body = try send("GET", path) } catch {
      guard error.status == 404 else { throw error }
      return nil
    }
    guard let value = try? JSONCoding.decode(Value.self, from: Data(body)) else {
      throw ProxyError(502, "cannot parse Docker's response to \(path)")
    }
    return value
  }

  /// Returns the response body. Throws for status 300 and above.
  func send(
    _ method: String, _ path: String, _ body: JSONValue? = nil
  ) throws(ProxyError) -> [UInt8] {
    let exchange = HTTPExchange(
      socketPath: socketPath, timeout: timeout, responseLengthMax: 64 << 20)
    let answer: HTTPClientResponse
    do {
      answer = try exchange.send(
        method, path, body == nil ? [] : [("Content-Type", "application/json")],
        body: try body.map { Array(try JSONCoding.compact($0)) })
    } catch {
      throw ProxyError(502, "Docker does not answer \(method) \(path) at \(socketPath): \(error)")
    }
    guard answer.status >= 300 else { return answer.body }
    let said: JSONValue? = try? JSONCoding.decode(JSONValue.self, from: Data(answer.body))
    throw ProxyError(
      Int(answer.status), said?["message"].string ?? "Docker refuses \(method) \(path)")
  }
}
