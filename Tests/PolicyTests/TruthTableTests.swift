// SPDX-License-Identifier: Apache-2.0

import Inet
import Policy
import PolicyRules
import TestSupport
import Testing

/// The first example of Kubernetes' page on network policies.
let firstExample: String = """
  apiVersion: networking.k8s.io/v1
  kind: NetworkPolicy
  metadata:
    name: db
    namespace: default
  spec:
    podSelector:
      matchLabels:
        role: db
    policyTypes:
    - Ingress
    - Egress
    ingress:
    - from:
      - ipBlock:
          cidr: 172.17.0.0/16
          except:
          - 172.17.1.0/24
      - namespaceSelector:
          matchLabels:
            project: myproject
      - podSelector:
          matchLabels:
            role: frontend
      ports:
      - protocol: TCP
        port: 6379
    egress:
    - to:
      - ipBlock:
          cidr: 10.0.0.0/24
      ports:
      - protocol: TCP
        port: 5978
  """

@Suite struct TruthTableTests {
  private static let peers: [String] = [
    "", "podSelector: {}", "namespaceSelector: {}", "podSelector: {matchLabels: {role: frontend}}",
    "{namespaceSelector: {matchLabels: {user: alice}}, podSelector: {matchLabels: {role: client}}}",
    "namespaceSelector: {matchLabels: {user: alice}}, podSelector: {matchLabels: {role: client}}",
    "namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: y}}",
    "namespaceSelector: {matchExpressions: [{key: project, operator: NotIn, values: [other]}]}",
    "ipBlock: {cidr: 172.17.0.0/16, except: [172.17.1.0/24]}",
  ]
  private static let ports: [String] = [
    "", "port: 80", "protocol: UDP", "{port: 81, endPort: 32768}",
    "port: web, {protocol: UDP, port: dns}",
  ]

  private let wiring: Wiring

  init() throws { wiring = try Wiring() }

  private func both(_ ports: UInt16...) -> [(PolicyPortProtocol, UInt16)] {
    ports.flatMap { [(.tcp, $0), (.udp, $0)] }
  }

  @Test func firstExampleAdmitsWhatItsTextSays() throws {
    let cluster = try NinePods(firstExample, on: wiring)
    // Of the 22 pairs with db, 6 clients and 8 servers are allowed on one port each.
    #expect(try cluster.probe { both(6379, 5978) }[1] == 22 * 4 - 6 - 8)
  }

  // Of all pairs, 33 end in the namespace, 33 begin there, and 6 do both.
  @Test(arguments: [
    ("policyTypes: [Ingress]", 33), ("ingress: [{}]", 0), ("policyTypes: [Egress]", 33),
    ("egress: [{}], policyTypes: [Egress]", 0), ("policyTypes: [Ingress, Egress]", 60),
    ("egress: [{}]", 33), ("egress: []", 33),
  ])
  func defaultPoliciesIsolateTheirNamespace(_ spec: String, _ refused: Int) throws {
    let cluster = try NinePods(
      "{metadata: {name: p}, spec: {podSelector: {}, \(spec)}}", on: wiring)
    #expect(try cluster.probe { both(80) }[1] == 2 * refused)
  }

  @Test(arguments: ["{}", "{matchLabels: {role: db}}"], ["Ingress", "Egress", "Ingress, Egress"])
  func everyCombinationIsAsSpecified(_ subjects: String, _ types: String) throws {
    for peers in Self.peers {
      for ports in Self.ports {
        let cluster = try NinePods(
          """
          metadata: {name: p}
          spec:
            podSelector: \(subjects)
            policyTypes: [\(types)]
            ingress: [{from: [\(peers)], ports: [\(ports)]}]
            egress: [{to: [\(peers)], ports: [\(ports)]}]
          """, on: wiring)
        let refused = try cluster.probe { both(80, 81) }[1]
        #expect((refused == 0) == (peers.isEmpty && ports.isEmpty))
      }
    }
  }

  @Test(arguments: testSeeds())
  func aThousandRandomSetsAreAsSpecified(seed: UInt64) throws {
    let author = Author(seed: seed)
    var counts = SIMD2<Int>()
    for _ in 0..<1000 / testSeeds().count {
      let cluster = try NinePods(author.file(), on: wiring)
      counts &+= try cluster.probe { [(author.pick(.tcp, .udp, .sctp), author.pick(80, 81, 82))] }
    }
    #expect(counts.min() > counts.max() / 10, "seed \(seed) tries too little of one outcome")
  }
}

private final class Author {
  private var random: SeededGenerator

  init(seed: UInt64) { random = SeededGenerator(seed: seed) }

  func pick<Value>(_ values: Value...) -> Value { values[random.number(below: values.count)] }

  func file() -> String {
    (0...random.number(below: 8)).map { index in
      """
      ---
      metadata: {name: p\(index), namespace: \(pick("null", "default", "y", "y", "z", "z"))}
      spec:
        podSelector: \(selector("role", "db", "client"))
        policyTypes: \(pick("", "[]", "[Ingress]", "[Egress]", "[Egress, Ingress]"))
        ingress: \(list { "{from: \(list(peer)), ports: \(list(port))}" })
        egress: \(list { "{to: \(list(peer)), ports: \(list(port))}" })

      """
    }.joined()
  }

  private func list(_ item: () -> String) -> String {
    let items = (0..<pick(0, 1, 1, 2)).map { _ in item() }
    return items.isEmpty ? pick("[]", "null") : "[\(items.joined(separator: ", "))]"
  }

  private func selector(_ key: String, _ one: String, _ other: String) -> String {
    let labels = pick("", "", "", "\(key): \(one)", "user: alice", "\(key): \(other), user: alice")
    let expressions = list {
      let values = "values: [\(pick(one, "alice")), \(other)]"
      let test = pick("In, \(values)", "NotIn, \(values)", "Exists", "DoesNotExist")
      return "{key: \(pick(key, "user")), operator: \(test)}"
    }
    return "{matchLabels: {\(labels)}, matchExpressions: \(pick("[]", expressions))}"
  }

  private func peer() -> String {
    let pods = "podSelector: \(selector("role", "db", "client"))"
    let namespaces = "namespaceSelector: \(selector("project", "myproject", "other"))"
    let holes = list { "10.0.0.\(random.number(below: 8))/\(pick(30, 31, 32))" }
    let block = pick(
      "10.0.0.0/29, except: \(holes)", "0.0.0.0/0, except: \(holes)", "'::/0'",
      "0.0.0.0/0, except: [0.0.0.0/5, 128.0.0.0/1]", "172.17.1.0/24")
    return "{\(pick(pods, namespaces, "\(pods), \(namespaces)", "ipBlock: {cidr: \(block)}"))}"
  }

  private func port() -> String {
    let port = pick("null", "80", "81", "web", "dns", "1, endPort: 81", "81, endPort: 65535")
    return "{protocol: \(pick("null", "TCP", "UDP", "SCTP")), port: \(port)}"
  }
}
