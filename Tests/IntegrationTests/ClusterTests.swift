// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// Cluster-wide policies and services.
  @Suite struct ClusterTests {
    /// `db` and `one` on host a, `two` and `web` on host b; `one` and `two` are replicas.
    private struct Scene {
      let talk = TestServers()
      let a, b: TestHost
      let db, one, two, web: TestContainer
      let serverOfOne: RunningProcess

      init(_ bed: MeshBed) throws {
        (a, b) = (try bed.addHost(1), try bed.addHost(2, peers: [1]))
        for host in bed.hosts { try host.start() }
        try a.waitUntilConnected(2)
        db = try bed.attachByItself(1, to: a, "--name", "db")
        one = try bed.attachByItself(2, to: a, "--name", "one", "--label", "app=shop")
        two = try bed.attachByItself(3, to: b, "--name", "two", "--label", "app=shop")
        try b.order("expose")
        web = try bed.attachByItself(4, to: b, "--name", "web", "--label", "app=web", "--resolver")
        serverOfOne = try talk.serve("one", in: one.namespace)
        try talk.serve("db", in: db.namespace)
        try talk.serve("two", in: two.namespace)
        try web.pingEventually(db)
      }
    }

    private let toDatabase: String =
      "podSelector: {matchNames: [db]}, ingress: [{from: [{podSelector: {matchLabels: {app: web}}}]"
      + ", ports: [{port: 80}, {port: 80, protocol: UDP}]}]"

    @Test(.timeLimit(.minutes(5)), arguments: ["automatic", "engine"])
    func policiesHoldThroughChangesAndCrashes(datapath: String) throws {
      try MeshBed.run(datapath: datapath) { bed in
        let scene = try Scene(bed)
        try restrict(scene)
        try crash(scene)
        try scene.a.order("policy rm db")
        try TestServers.expect("db", scene.two.namespace, "tcp \(scene.db.address) 81")
      }
    }

    private func restrict(_ scene: Scene) throws {
      let (db, web, two) = (scene.db.address, scene.web.namespace, scene.two.namespace)
      let kept = try scene.talk.start("stream \(db) 80 1 60", in: web)
      let cut = try scene.talk.start("stream \(db) 80 1 2", in: two)
      try scene.b.apply(policy: "db", toDatabase)
      for kind in ["tcp", "udp"] {
        try TestServers.expectRefusal(by: scene.a, two, "\(kind) \(db) 80")
        try TestServers.expectRefusal(by: scene.a, web, "\(kind) \(db) 81")
        try TestServers.expect("db", web, "\(kind) \(db) 80")
        try TestServers.expect("two", scene.db.namespace, "\(kind) \(scene.two.address) 80")
      }
      try TestServers.expectRefusal(by: scene.a, scene.one.namespace, "tcp \(db) 80")
      try scene.a.order("label one app=web")
      #expect(try TestServers.sendQuery(scene.one.namespace, "tcp \(db) 80") == ["db": 1])
      try scene.a.order("expose")
      try TestServers.expect("db", scene.a.namespace, "tcp \(db) 81")
      try TestServers.expectRefusal(by: scene.a, scene.b.namespace, "tcp \(db) 81")
      #expect(try scene.b.order("policy test web db 80/udp").contains("default/db ingress[0]"))
      #expect(try scene.a.sendQuery(words("policy test two db 80")).status == 2)
      #expect(try scene.a.statusText().contains("Policies: 1, restricting 1"))

      try scene.a.apply(
        policy: "out",
        "podSelector: {matchSubnets: [\(scene.web.address)/32]}, policyTypes: [Egress],"
          + " egress: [{to: [{ipBlock: {cidr: \(db)/32}}]}]")
      try TestServers.expectRefusal(by: scene.b, web, "udp \(scene.two.address) 80")
      try TestServers.expect("db", web, "tcp db 80")
      try cut.expect("silence")
      try TestServers.expectProgress(kept)
    }

    /// On both connections, the server sends the first packet after the policy is applied.
    @Test(.timeLimit(.minutes(5))) func firstPolicyKnowsWhoOpenedWhatRuns() throws {
      try MeshBed.run { bed in
        let host = try bed.addHost(1)
        try host.start()
        let db = try bed.attachByItself(1, to: host, "--name", "db")
        let web = try bed.attachByItself(2, to: host, "--name", "web")
        try web.pingEventually(db)
        let script = """
          import signal, socket, sys, time
          signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
          server = socket.create_server(("", 80))
          while (client := socket.socket()).connect_ex((sys.argv[1], 80)): time.sleep(0.05)
          accepted = server.accept()[0]
          time.sleep(1)
          print("ready", flush=True)
          signal.sigwait([signal.SIGUSR1])
          accepted.send(b"heard")
          client.settimeout(2)
          try: print(client.recv(9).decode(), flush=True)
          except OSError: print("silence", flush=True)
          signal.pause()
          """
        let ends = try [(db, web), (web, db)].map {
          try $0.namespace.start(["python3", "-c", script, "\($1.address)"])
        }
        defer { for end in ends { end.stop(with: SIGKILL) } }
        for end in ends { try end.expect("ready") }
        try host.apply(policy: "db", "podSelector: {matchNames: [db]}, policyTypes: [Ingress]")
        for end in ends { end.send(SIGUSR1) }
        try ends[0].expect("heard")
        try ends[1].expect("silence")
        try eventually("the refusal is counted") { try host.status().dropped("policyRefused") > 0 }
      }
    }

    private func crash(_ scene: Scene) throws {
      try scene.b.order("service create data --port 5432:80 --replica db")
      let stream = try scene.talk.start("stream data 5432 1 60", in: scene.web.namespace)
      let knocks = try scene.talk.start(
        "udp \(scene.db.address) 80 100000 0.02", in: scene.two.namespace)
      for host in [scene.a, scene.b] {
        host.kill()
        try host.start()
        try TestServers.expectProgress(stream)
      }
      #expect(Set(knocks.output.split(separator: "\n").dropLast()) == ["silence"])
      let further = try scene.a.order("attach --netns \(scene.one.namespace.path) --interface e1")
      #expect(try scene.a.order("policy test \(further) db 80").contains("admitted"))
    }

    @Test(.timeLimit(.minutes(5)), arguments: ["automatic", "engine"])
    func servicesAreBalancedCheckedAndPublished(datapath: String) throws {
      try MeshBed.run(datapath: datapath) { bed in
        let scene = try Scene(bed)
        try balance(scene)
        try publish(scene, to: try bed.addStranger(3))
        try fail(scene)
        try scene.a.order("service rm shop")
        try eventually("its address is given back", within: .seconds(20)) {
          try !scene.b.call("GET", "/ip").contains("service:shop")
        }
      }
    }

    @Test(.timeLimit(.minutes(5))) func hostTakesThePlaceOfKubeProxy() throws {
      try MeshBed.run { bed in
        let (host, outside, talk) = (try bed.addHost(1), try bed.addStranger(3), TestServers())
        try host.start()
        let pod = try bed.attachByItself(1, to: host)
        try pod.namespace.ip("route add default via \(try host.order("expose"))")
        try host.namespace.ip("route add default via 192.0.2.3")
        try outside.ip("route add 10.97.0.1 via 192.0.2.1")
        try talk.serve("pod", in: pod.namespace)
        try talk.serve("far", in: outside)
        let state = """
          {"pods": [], "namespaces": {}, "policies": [], "replaces_proxy": true, "services": [
           {"name": "a/b", "cluster_ip": "10.96.0.1", "external_ips": ["10.97.0.1"],
            "affinity": false, "internal_local": false, "external_local": true, "ports": [
            {"transport": "TCP", "port": 9, "endpoints": []},
            {"transport": "TCP", "port": 8, "node_port": 88, "endpoints": [
             {"address": "\(pod.address):80", "ready": true, "terminating": false, "local": true},
             {"address": "192.0.2.3:81", "ready": true, "terminating": false, "local": false}]}]}]}
          """
        let put = "curl -fsS --noproxy * --unix-socket \(host.socket) -X PUT weft/kubernetes -d"
        try host.namespace.run(words(put) + [state])
        try TestServers.expect("far pod", host.namespace, "tcp 10.96.0.1 8", count: 20)
        try TestServers.expect("refused", host.namespace, "tcp 10.96.0.1 9")
        host.kill()
        try host.start()
        try TestServers.expect("far pod", pod.namespace, "tcp 10.96.0.1 8", count: 20)
        // External source addresses are preserved, so the pod's policy applies to them.
        let targets = ["tcp 192.0.2.1 88", "tcp 10.97.0.1 8"]
        try host.apply(policy: "in", "ingress: [{from: [{ipBlock: {cidr: 192.0.2.3/32}}]}]")
        for target in targets { try TestServers.expect("pod", outside, target, count: 9) }
        try host.apply(policy: "in", "ingress: [{from: [{ipBlock: {cidr: 192.0.2.4/32}}]}]")
        for target in targets { try TestServers.expectRefusal(by: host, outside, target) }
        withExtendedLifetime(talk) {}
      }
    }

    private func balance(_ scene: Scene) throws {
      let (b, web) = (scene.b, scene.web.namespace)
      try b.order("service create shop --port 8:80 --port 8:81/udp --replica app=shop")
      #expect(try b.call("GET", "/ip").contains("service:shop"))
      try TestServers.expect("one two", web, "udp shop 8", count: 8)
      #expect(try TestServers.sendQuery(web, "tcp shop 8", count: 8) == ["one": 4, "two": 4])
      let address = try b.order("dns-lookup shop")
      try TestServers.expect("one two", scene.one.namespace, "tcp \(address) 8", count: 8)
      try b.order("service update shop --replica one@3 --replica \(scene.two.address)")
      #expect(try 28...32 ~= TestServers.sendQuery(web, "tcp shop 8", count: 40)["one", default: 0])
      for (way, count) in [("random", 2), ("maglev", 2), ("affinity", 1)] {
        try b.order("service update shop --replica app=shop --balance \(way)")
        let answers = Set(try TestServers.sendQuery(web, "tcp shop 8", count: 40).keys)
        #expect(answers.count == count && answers.isSubset(of: ["one", "two"]), "\(way)")
      }
      for (line, reason) in [
        ("create shop --port 9", "weft service update"), ("update none", "no service none"),
        ("create x --port 9 --publish 6783:9", "another process"), ("create x", "no port"),
        ("create x --port 9 --address \(address)/12", "shop has"), ("export shop a:1", "that name"),
      ] {
        #expect(try b.sendQuery(words("service \(line)")).errors.contains(reason), "\(line)")
      }
    }

    private func publish(_ scene: Scene, to outside: TestNamespace) throws {
      try scene.b.order("service update shop --replica two --publish 88:8 --publish 88:8/udp")
      for target in ["tcp 192.0.2.1 88", "udp 192.0.2.1 88", "tcp 192.0.2.2 88"] {
        try TestServers.expect("two", outside, target)
      }
      try TestServers.expect("two", scene.a.namespace, "tcp 192.0.2.1 88")
      try scene.b.order("service update shop --mode host")
      try TestServers.expect("refused", outside, "tcp 192.0.2.1 88")
      try TestServers.expect("two", outside, "tcp 192.0.2.2 88")

      try scene.talk.serve("far", in: outside)
      try scene.b.order(
        "service update shop --mode ingress --balance maglev --replica 192.0.2.3 --replica two")
      try TestServers.expect("far two", scene.web.namespace, "tcp shop 8", count: 20)
      try TestServers.expect("far two", outside, "tcp 192.0.2.1 88", count: 20)
      let address = try scene.a.order("dns-lookup shop")
      for way in ["tcp", "udp"] {
        try TestServers.expect("far two", scene.a.namespace, "\(way) \(address) 8", count: 20)
      }
    }

    private func fail(_ scene: Scene) throws {
      let (b, web) = (scene.b, scene.web.namespace)
      try b.order("service update shop --replica two --balance round-robin")
      let stream = try scene.talk.start("stream shop 8 1 60", in: web)
      try b.order(
        "service update shop --replica app=shop --replica db --check http/ok --interval 1"
          + " --failures 1")
      try TestServers.expect("db one two", web, "tcp shop 8", count: 9)
      scene.serverOfOne.send(SIGUSR1)
      try scene.a.detach(scene.db)
      try TestServers.expect("two", web, "tcp shop 8", count: 9)
      #expect(try b.order("service ls").contains("\(scene.one.address) failing"))
      try b.order("service update shop --check tcp")
      try TestServers.expect("one two", web, "tcp shop 8", count: 9)
      try b.order("service update shop --check tcp:9")
      try TestServers.expect("refused", web, "tcp shop 8")
      try TestServers.expectProgress(stream)
    }
  }
}
