// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
import Workloads

/// A server program, and the client program that measures it.
enum ApplicationLoad: String, CaseIterable, Sendable {
  case redisOne = "redis-1"
  case redisFifty = "redis-50"
  case nginx

  /// What a client reports about one run.
  struct Outcome: Equatable {
    let requests: Int
    let requestsPerSecond: Double
    let p99Microseconds: Double
  }

  var title: String {
    switch self {
    case .redisOne: "Redis, one client"
    case .redisFifty: "Redis, 50 clients"
    case .nginx: "nginx, a connection per request"
    }
  }

  var server: String { self == .nginx ? "nginx" : "redis-server" }
  var port: Int { self == .nginx ? 80 : 6379 }

  /// Throws if the server or the client is not installed.
  func check() throws(ScenarioError) {
    try ExternalTool.require(server)
    if self == .nginx { return try ExternalTool.require("wrk") }
    try ExternalTool.require("redis-benchmark", package: "redis-tools")
  }

  /// Returns the command of a single-process server that keeps its files in `directory`.
  func serverCommand(in directory: String) throws -> [String] {
    guard self == .nginx else {
      return [server, "--protected-mode", "no", "--save", "", "--dir", directory]
    }
    let configuration: String = """
      daemon off;
      master_process off;
      pid \(directory)/nginx.pid;
      events {}
      http { access_log off; server { listen \(port); return 200 hello; } }
      """
    try Data(configuration.utf8).write(to: URL(filePath: directory + "/nginx.conf"))
    return [server, "-e", "stderr", "-c", directory + "/nginx.conf"]
  }

  /// Returns the client's command. wrk runs for `seconds`; redis-benchmark takes no duration, and
  /// sends `requests` instead.
  func clientCommand(to address: IPv4Address, seconds: Double, requests: Int) -> [String] {
    // wrk accepts only whole seconds, but also reports when interrupted; a signal that comes before
    // it is ready must not kill it. redis-benchmark hangs if the server is gone.
    let line: String =
      self == .nginx
      ? "-s INT \(max(0.1, seconds)) setpriv --pdeathsig KILL env --ignore-signal=INT"
        + " wrk -t 1 -c 16 -d \(Int(seconds) + 2) --latency http://\(address)/"
      : "\(30 + 5 * seconds) setpriv --pdeathsig KILL redis-benchmark -h \(address)"
        + " -c \(self == .redisOne ? 1 : 50) -n \(requests) -t get --csv"
    return ["timeout", "--foreground", "--preserve-status"]
      + line.split(separator: " ").map { String($0) }
      + (self == .nginx ? ["-H", "Connection: close"] : [])
  }

  /// Parses the output of `clientCommand`. Throws unless requests were answered.
  func outcome(of output: String, requests: Int) throws(ScenarioError) -> Outcome {
    let found: Outcome? = self == .nginx ? Self.wrk(output) : Self.redis(output, requests)
    guard let found, found.requestsPerSecond > 0, found.p99Microseconds > 0 else {
      throw ScenarioError(.failed, "\(title): the client reports no answers: \(output)")
    }
    return found
  }

  private static func redis(_ output: String, _ requests: Int) -> Outcome? {
    let rows: [[Substring]] = output.replacing("\"", with: "").split(separator: "\n")
      .map { $0.split(separator: ",") }
    guard let titles = rows.first(where: { $0.first == "test" }),
      let values = rows.first(where: { $0.first == "GET" })
    else { return nil }
    func column(_ title: Substring) -> Double? {
      zip(titles, values).first { $0.0 == title }.flatMap { Double($0.1) }
    }
    guard let rate = column("rps"), rate.isFinite, let p99 = column("p99_latency_ms") else {
      return nil
    }
    return Outcome(requests: requests, requestsPerSecond: rate, p99Microseconds: p99 * 1e3)
  }

  private static func wrk(_ output: String) -> Outcome? {
    guard let requests = output.firstMatch(of: /(\d+) requests in/).flatMap({ Int($0.1) }),
      let rate = output.firstMatch(of: /Requests\/sec: +([\d.]+)/).flatMap({ Double($0.1) }),
      let latency = output.firstMatch(of: /\s99% +([\d.]+)(us|ms|s)/), let p99 = Double(latency.1)
    else { return nil }
    let unit: Double = latency.2 == "us" ? 1 : latency.2 == "ms" ? 1e3 : 1e6
    return Outcome(requests: requests, requestsPerSecond: rate, p99Microseconds: p99 * unit)
  }
}
