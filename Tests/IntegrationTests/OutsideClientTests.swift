// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// Source address preservation and policy enforcement for clients outside the cluster.
  ///
  /// A DNAT rule stands in for kube-proxy and portmap.
  @Suite struct OutsideClientTests {
    /// Registers a pod with two Services: `externalTrafficPolicy` is `Cluster` on node port 88 and
    /// `Local` on 89.
    private func describe(_ pod: TestContainer, to host: TestHost, replacesProxy: Bool) throws {
      let services = [(1, 88, false), (2, 89, true)].map { number, port, isLocal in
        """
        {"name": "default/s\(number)", "cluster_ip": "10.96.0.\(number)", "external_ips": [],
         "health_port": \(isLocal ? "1089" : "null"),
         "affinity": false, "internal_local": false, "external_local": \(isLocal), "ports": [
         {"transport": "TCP", "port": 8, "node_port": \(port), "endpoints": [
          {"address": "\(pod.address):80", "ready": true, "terminating": false, "local": true}]}]}
        """
      }
      let state = """
        {"namespaces": {"default": {}}, "policies": [], "replaces_proxy": \(replacesProxy),
         "pods": [{"names": ["web"], "namespace": "default", "labels": {}, "ports": [],
          "addresses": ["\(pod.address)"]}], "services": [\(services.joined(separator: ","))]}
        """
      let put = "curl -fsS --noproxy * --unix-socket \(host.socket) -X PUT weft/kubernetes -d"
      try host.namespace.run(words(put) + [state])
    }

    @Test(.timeLimit(.minutes(5)), arguments: [false, true])
    func policiesDecideAboutClientsFromOutside(replacesProxy: Bool) throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let (host, outside, talk) = (try bed.addHost(1), try bed.addStranger(3), TestServers())
        try host.start()
        let pod = try bed.attachByItself(1, to: host)
        try pod.namespace.ip("route add default via \(try host.order("expose"))")
        try outside.ip("route add \(pod.address) via 192.0.2.1")
        try talk.serve("pod", in: pod.namespace)
        try describe(pod, to: host, replacesProxy: replacesProxy)
        // A `hostPort`, and the node port of kube-proxy.
        let ports = replacesProxy ? "90" : "89, 90"
        try host.namespace.run([
          "nft",
          "add table ip others; add chain ip others in { type nat hook prerouting priority -100; };"
            + " add rule ip others in tcp dport { \(ports) } dnat to \(pod.address):80",
        ])
        let targets = ["tcp 192.0.2.1 89", "tcp 192.0.2.1 90", "tcp \(pod.address) 80"]
        try host.apply(policy: "in", "ingress: [{from: [{ipBlock: {cidr: 192.0.2.4/32}}]}]")
        for target in targets { try TestServers.expectRefusal(by: host, outside, target) }
        try host.apply(policy: "in", "ingress: [{from: [{ipBlock: {cidr: 192.0.2.3/32}}]}]")
        for target in targets { try TestServers.expect("pod", outside, target) }
        // The node is always allowed, including traffic that it masquerades.
        try host.apply(policy: "in", "policyTypes: [Ingress]")
        try TestServers.expect("pod", host.namespace, "tcp \(pod.address) 80")
        if replacesProxy {
          try TestServers.expect("pod", host.namespace, "tcp 192.0.2.1 89")
          try TestServers.expect("pod", outside, "tcp 192.0.2.1 88")
        }
        try host.order("service export out --port 91 \(pod.address):80")
        try TestServers.expect("pod", outside, "tcp 192.0.2.1 91")
        withExtendedLifetime(talk) {}
      }
    }

    /// The replica is on host a. Deleting its default route simulates a default route via docker0.
    @Test(.timeLimit(.minutes(5)), arguments: ["automatic", "engine"])
    func policiesJudgeTheClientsOfPublishedPortsAndExports(datapath: String) throws {
      try MeshBed.run(datapath: datapath) { bed in
        let key = "[firewall]\nkeep_source = true"
        let (a, b) = (try bed.addHost(1, mesh: key), try bed.addHost(2, peers: [1], mesh: key))
        let (friend, stranger, talk) = (
          try bed.addStranger(3), try bed.addStranger(4), TestServers()
        )
        for host in bed.hosts { try host.start() }
        try a.waitUntilConnected(2)
        let web = try bed.attachByItself(1, to: a, "--name", "web")
        try talk.serve("@", in: web.namespace)
        let (ofA, ofB) = (try a.order("expose"), try b.order("expose"))
        try web.namespace.ip("route add default via \(ofA)")
        try b.order("service export out --port 91 web:80")
        try TestServers.expect("192.0.2.3", friend, "tcp 192.0.2.2 91")

        try a.order("service create shop --port 80 --port 80/udp --replica web")
        try a.order("service update shop --publish 90:80 --publish 90:80/udp")
        let admitted = ["192.0.2.3", ofB].map { "{ipBlock: {cidr: \($0)/32}}" }
        try a.apply(policy: "in", "ingress: [{from: [\(admitted.joined(separator: ", "))]}]")
        let ways = ["tcp 192.0.2.1 90", "udp 192.0.2.1 90", "udp 192.0.2.2 90", "tcp 192.0.2.2 91"]
        for isRouted in [true, false] {
          for way in ways {
            let gateway = way.contains("192.0.2.1") ? ofA : ofB
            try TestServers.expect(isRouted ? "192.0.2.3" : gateway, friend, way)
            try TestServers.expect("silence", stranger, way)
          }
          if isRouted { try web.namespace.ip("route del default") }
        }
        // Connections from hosts, and hairpin connections, use the host's overlay address.
        try TestServers.expect(ofA, a.namespace, "tcp 192.0.2.1 90")
        try TestServers.expect(ofB, b.namespace, "tcp 192.0.2.2 90")
        try TestServers.expect(ofA, web.namespace, "tcp \(ofA) 90")
        #expect(try a.status().problems + b.status().problems == [])
        withExtendedLifetime(talk) {}
      }
    }

    @Test(.timeLimit(.minutes(5))) func nodeAnswersLoadBalancers() throws {
      try MeshBed.run { bed in
        let (host, outside) = (try bed.addHost(1), try bed.addStranger(3))
        try host.start()
        let pod = try bed.attachByItself(1, to: host)
        func answer(_ place: String) throws -> String {
          try attempt(outside.command(words("curl -si --noproxy * -m 9 192.0.2.1:\(place)"))).output
        }
        try describe(pod, to: host, replacesProxy: true)
        for (place, text) in [
          ("1089/healthz", #""localEndpoints": 1"#), ("1089/", "Endpoint-Weight: 1"),
          ("10256/healthz", "200 OK"),
        ] {
          try eventually("\(place) says \(text)") { try answer(place).contains(text) }
        }
        try describe(pod, to: host, replacesProxy: false)
        try eventually("its ports are kube-proxy's") {
          try answer("10256/") + answer("1089/") == ""
        }
      }
    }
  }
}
