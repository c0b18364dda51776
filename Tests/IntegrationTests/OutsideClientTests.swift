// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// What pods see of clients outside of the cluster, and what policies make of them.
  ///
  /// The translations of kube-proxy and portmap are mocks: the one rule that each writes.
  @Suite struct OutsideClientTests {
    /// Has a node know a pod with a Service whose `externalTrafficPolicy` is `Cluster`, at node
    /// port 88, and one whose is `Local`, at 89.
    private func describe(_ pod: TestContainer, to host: TestHost, replacesProxy: Bool) throws {
      let services = [(1, 88, false), (2, 89, true)].map { number, port, isLocal in
        """
        {"name": "default/s\(number)", "cluster_ip": "10.96.0.\(number)", "external_ips": [],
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
        let (host, outside, talk) = (try bed.addHost(1), try bed.addStranger(3), Talk())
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
        for (block, answer) in [("192.0.2.4/32", "silence"), ("192.0.2.3/32", "pod")] {
          try host.apply(policy: "in", "ingress: [{from: [{ipBlock: {cidr: \(block)}}]}]")
          for target in ["192.0.2.1 89", "192.0.2.1 90", "\(pod.address) 80"] {
            try Talk.expect(answer, outside, "tcp \(target)")
          }
        }
        // The node itself is admitted as ever, and so is what it passes on under its own address.
        try host.apply(policy: "in", "policyTypes: [Ingress]")
        try Talk.expect("pod", host.namespace, "tcp \(pod.address) 80")
        if replacesProxy {
          try Talk.expect("pod", host.namespace, "tcp 192.0.2.1 89")
          try Talk.expect("pod", outside, "tcp 192.0.2.1 88")
        }
        try host.order("service export out --port 91 \(pod.address):80")
        try Talk.expect("pod", outside, "tcp 192.0.2.1 91")
        withExtendedLifetime(talk) {}
      }
    }
  }
}
