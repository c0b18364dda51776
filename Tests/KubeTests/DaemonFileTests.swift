// SPDX-License-Identifier: Apache-2.0

import Inet
import Testing

@testable import weft_kube

@Suite struct DaemonFileTests {
  private func nodes(_ count: Int) -> [String: ClusterNode] {
    let all = (1...count).map {
      ClusterNode(name: "n\($0)", address: UnderlayAddress("192.0.2.\($0)"))
    }
    return Dictionary(uniqueKeysWithValues: all.map { ($0.name, $0) })
  }

  private func lines(_ environment: [String: String]) throws -> Set<Substring> {
    var file = try DaemonConfigFile(Settings(environment))
    var nodes = nodes(3)
    nodes["n3"]?.canRunWeft = false
    file.place(
      ClusterNode(name: "n1"), among: nodes, of: NodePeerMapping(identity: ""), interface: "eth0")
    return Set(file.text.split(separator: "\n"))
  }

  @Test func clusterSaysWhatTheEnvironmentDoesNot() throws {
    let usual: [Substring] = ["observer = true", #"interface = "eth0""#, #"peers = ["192.0.2.2"]"#]
    #expect(try lines(["WEFT_MTU": ""]).isSuperset(of: usual))
    #expect(try lines(["WEFT_INTERFACE": "a\"\n"]).contains(#"interface = "a\u0022\u000a""#))
  }

  @Test func nodesVoteOnlyWithOtherPeers() throws {
    func start(_ environment: [String: String]) throws -> Set<Substring> {
      try lines(environment).filter { $0.hasPrefix("host_count") || $0.hasPrefix("observer") }
    }
    #expect(try start(["WEFT_HOST_COUNT": "5"]) == ["observer = true"])
    #expect(try start(["WEFT_PEERS": "x"]) == ["host_count = 3"])
    #expect(try start(["WEFT_PEERS": "x", "WEFT_HOST_COUNT": "5"]) == ["host_count = 5"])
  }

  @Test func aTokenKeepsTheKeysOnTheNodeAndThePodsInTheWholeRange() throws {
    var file = try DaemonConfigFile(Settings(["WEFT_RANGE": "10.8.0.0/16"]))
    file.takeToken(at: "/secret/token")
    let wanted: Set<Substring> = [
      #"token_file = "/secret/token""#, #"keys_directory = "/var/lib/weft-keys""#,
      #"default_subnet = "10.8.0.0/16""#,
    ]
    #expect(wanted.isSubset(of: file.text.split(separator: "\n")))
  }

  @Test(arguments: [
    ("WEFT_RANGE", "10.32.0.1/12"), ("WEFT_MTU", "100"), ("WEFT_CORES", "1,x"),
    ("WEFT_PEERS", "a:b"), ("WEFT_UNDERLAY_MODE", "fast"),
  ])
  func mistakeNamesItsVariable(_ name: String, _ value: String) {
    let error = #expect(throws: KubeError.self) { try lines([name: value]) }
    #expect(error?.description.hasPrefix("\(name) is '\(value)': give ") == true)
  }

  @Test func eachNodeDialsFewAndEachIsDialled() {
    let nodes = nodes(50)
    let targets = nodes.keys.map { NodePeerMapping.targets(of: $0, among: nodes, and: []) }
    #expect(targets.allSatisfy { $0.count == NodePeerMapping.targetCountMax })
    #expect(Set(targets.joined()).count == nodes.count)
  }
}
