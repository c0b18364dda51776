// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Inet
import Testing

@testable import Config
@testable import TOML

@Suite struct ConfigurationPlaceTests {
  /// The units in which a reload reports changes: single keys and whole repeated sections.
  private let places: [(name: String, takesEffect: KeyDocumentation.Effect)] =
    SectionDocumentation.all.flatMap { table in
      table.isRepeated
        ? [(table.name, .reload)] : table.keys.map { ($0.dottedName, $0.takesEffect) }
    }

  /// Values are stored by name, so two declarations with one name would share a value.
  @Test func everyKeyHasItsPlace() {
    let names = SectionDocumentation.all.flatMap { [$0.name] + $0.keys.map(\.dottedName) }
    #expect(Set(names).count == names.count)
  }

  @Test(arguments: [["docker"], ["metrics", "metrics.address"], ["ui", "ui.address"]])
  func anEmptySectionThatEnablesAFeatureWaitsForARestart(_ names: [String]) throws {
    var running = Configuration()
    let file = try Configuration.parse(text: "[\(names[0])]", file: "x.toml")
    let taken = names[0] == "metrics" ? ["metrics.peer_limit"] : []
    #expect(running.adopt(file) == ConfigurationChanges(taken: taken, waiting: names))
    #expect(running != file)
  }

  @Test(arguments: changedFiles)
  func changedKeyIsTakenOverOrNamed(_ name: String, _ line: String, _ other: String) throws {
    let before = try Configuration.parse(text: completeFile, file: "x.toml")
    let text = completeFile.replacing(line, with: other)
    let file = try Configuration.parse(text: text, file: "x.toml")
    #expect(file != before)
    var running = before
    let changes = running.adopt(file)
    let place = try #require(places.first { $0.name == name })
    if place.takesEffect == .reload {
      #expect(changes == ConfigurationChanges(taken: [name]))
      #expect(running == file)
    } else {
      #expect(changes == ConfigurationChanges(waiting: [name]))
      #expect(running == before)
    }
    let again = running.adopt(file)
    #expect(again.taken.isEmpty && again.waiting == changes.waiting)
  }

  @Test func aFileThatAsksForXDPMeansTheEngineWhichWaitsForARestart() throws {
    var running = try Configuration.parse(text: completeFile, file: "x.toml")
    let text = completeFile.replacing("datapath = \"segments\"", with: "")
    let file = try Configuration.parse(text: text, file: "x.toml")
    #expect(file.datapath == .engine)
    #expect(running.adopt(file) == ConfigurationChanges(waiting: ["datapath"]))
  }

  @Test func changedFilesChangeEveryPlace() {
    let names = Set(places.map(\.name)).subtracting(declaredSections)
    // The declaration, port, DPDK and mesh security tests cover the remaining keys.
    let others: [String] = memifKeys + dpdkKeys + uplinkKeys + membershipKeys + kubernetesKeys
    #expect(Set(changedFiles.map(\.0) + others + ["port"]) == names)
  }

  @Test func aMeshThatComesOrGoesWaitsWithAllItsKeys() throws {
    let with = try Configuration.parse(text: completeFile, file: "x.toml")
    let from = try #require(completeFile.firstRange(of: "[mesh]"))
    let to = try #require(completeFile.firstRange(of: "[docker]"))
    let text = completeFile[..<from.lowerBound] + completeFile[to.lowerBound...]
    let without = try Configuration.parse(text: String(text), file: "x.toml")
    for (before, after) in [(with, without), (without, with)] {
      var running = before
      #expect(running.adopt(after) == ConfigurationChanges(waiting: ["mesh", "ipam.ipv6_prefix"]))
      #expect(running == before)
    }
  }

  @Test func everythingChangedIsTakenOverAsFarAsItCanBe() throws {
    let before = try Configuration.parse(text: completeFile, file: "x.toml")
    let text = changedFiles.reduce(completeFile) { $0.replacing($1.1, with: $1.2) }
    let file = try Configuration.parse(text: text, file: "x.toml")
    var running = before
    let changes = running.adopt(file)
    #expect(
      changes.taken == [
        "log_level", "datapath", "underlay.copy_dscp", "overlay.mtu", "overlay.flooding",
        "api.peer_access",
        "attachments.on_stop",
        "attachments.lease_seconds", "mesh.peers",
        "mesh.password_file",
        "mesh.accepted_password_files", "mesh.rekey_seconds", "ipam.takeover_hours",
        "discovery.networks", "firewall.publish_for_peers",
        "isolation.attachments", "isolation.subnets", "isolation.ipv6_prefixes",
        "isolation.other_ether_types", "isolation.ether_types", "metrics.peer_limit",
        "flows.enabled", "flows.file",
        "flows.file_mib", "flows.files_kept", "vtep", "fault",
      ])
    #expect(
      changes.waiting == [
        "underlay.interface", "underlay.mode", "underlay.vxlan_port", "underlay.xdp",
        "underlay.transmit_ring",
        "workers.cores", "workers.idle", "workers.frames", "api.socket", "api.address",
        "attachments.xdp",
        "store.path", "mesh.name", "mesh.nickname", "mesh.port", "mesh.listen", "mesh.addresses",
        "mesh.cipher",
        "mesh.library_ciphers", "mesh.discovery", "mesh.relay", "mesh.force_tcp",
        "mesh.connection_limit", "mesh.trusted_subnets", "ipam.range",
        "ipam.default_subnet", "ipam.host_count", "ipam.seed", "ipam.observer", "ipam.ipv6_prefix",
        "dns.domain", "dns.addresses", "dns.port", "dns.ttl_seconds", "dns.resolv_conf",
        "dns.egress_grace_seconds",
        "docker.plugin", "docker.engine", "docker.settings", "docker.proxy", "docker.attach_all",
        "docker.set_resolver", "docker.rewrite_inspect", "discovery.group",
        "firewall.enabled", "firewall.keep_source", "metrics.address",
        "ui.address",
      ])
    #expect(running.logLevel == file.logLevel && running.overlay == file.overlay)
    #expect(running.attachments.onStop == file.attachments.onStop && running.vteps == file.vteps)
    #expect(running.attachments.xdp == before.attachments.xdp)
    #expect(running.underlay.copiesDSCP == file.underlay.copiesDSCP)
    running.underlay.copiesDSCP = before.underlay.copiesDSCP
    #expect(running.underlay == before.underlay && running.workers == before.workers)
    #expect(running.api.peerAccess == file.api.peerAccess)
    running.api.peerAccess = before.api.peerAccess
    #expect(running.api == before.api)
    #expect(running.mesh.peers == file.mesh.peers && running.mesh.port == before.mesh.port)
  }

  @Test func orderOfEndpointsAndOtherSpellingsAreNoChange() throws {
    let vteps = completeFile.ranges(of: "[[vtep]]")
    let (first, second) = (vteps[0].lowerBound, vteps[1].lowerBound)
    let turned = completeFile[..<first] + completeFile[second...] + completeFile[first..<second]
    let text = turned.replacing("mtu = 1376", with: "mtu = 0x560 # the same")
    var running = try Configuration.parse(text: completeFile, file: "x.toml")
    let changes = running.adopt(try Configuration.parse(text: String(text), file: "y.toml"))
    #expect(changes == ConfigurationChanges())
  }
}

/// For each key or repeated section, a substitution in `completeFile` that changes only that.
private let changedFiles = [
  ("datapath", "datapath = \"segments\"", "datapath = \"automatic\""),
  ("log_level", "log_level = \"trace\"", "log_level = \"error\""),
  ("underlay.interface", "interface = \"wan\"", "interface = \"lan\""),
  ("underlay.mode", "mode = \"socket\"\n", ""),
  ("underlay.vxlan_port", "vxlan_port = 8472\n", ""),
  ("underlay.xdp", "xdp = \"generic\"", "xdp = \"native\""),
  ("underlay.copy_dscp", "copy_dscp = true", "copy_dscp = false"),
  ("underlay.transmit_ring", "transmit_ring = true", "transmit_ring = false"),
  ("workers.cores", "cores = [3, 1]", "cores = [1, 3]"),
  ("workers.idle", "idle = \"spin\"", "idle = \"adaptive\""),
  ("workers.frames", "frames = 4096", "frames = 8192"),
  ("overlay.mtu", "mtu = 1376\n", ""),
  ("overlay.flooding", "flooding = \"all\"\n", ""),
  ("api.socket", "other.sock", "else.sock"),
  ("attachments.lease_seconds", "lease_seconds = 90", "lease_seconds = 30"),
  ("attachments.on_stop", "on_stop = \"keep\"", "on_stop = \"remove\""),
  ("attachments.xdp", "xdp = \"native\"", "xdp = \"automatic\""),
  ("mesh.name", "02:00:00:00:00:0a", "02:00:00:00:00:0b"),
  ("mesh.nickname", "nickname = \"left\"\n", ""),
  ("mesh.port", "port = 6780", "port = 6781"),
  ("mesh.listen", "listen = \"192.0.2.1\"\n", ""),
  ("mesh.peers", "\"host-b\", ", ""),
  ("mesh.password_file", "/etc/weft/password", "/etc/weft/secret"),
  ("mesh.accepted_password_files", "[\"/etc/weft/new\", ", "["),
  ("mesh.cipher", "cipher = \"chacha20poly1305\"", "cipher = \"auto\""),
  ("mesh.library_ciphers", "library_ciphers = true", "library_ciphers = false"),
  ("mesh.rekey_seconds", "rekey_seconds = 600", "rekey_seconds = 60"),
  ("mesh.discovery", "discovery = false", "discovery = true"),
  ("mesh.relay", "relay = false", "relay = true"),
  ("mesh.addresses", "203.0.113.7:16783", "203.0.113.7"),
  ("mesh.force_tcp", "force_tcp = true", "force_tcp = false"),
  ("mesh.connection_limit", "connection_limit = 50", "connection_limit = 0"),
  ("mesh.trusted_subnets", "10.0.0.0/8", "10.0.0.0/9"),
  ("ipam.range", "10.40.0.0/13", "10.40.0.0/14"),
  ("ipam.default_subnet", "10.40.1.0/24", "10.40.2.0/24"),
  ("ipam.host_count", "host_count = 5", "host_count = 6"),
  ("ipam.seed", "02:00:00:00:00:0b", "02:00:00:00:00:0c"),
  ("ipam.observer", "observer = true", "observer = false"),
  ("ipam.ipv6_prefix", "fd00:7::/64", "auto"),
  ("ipam.takeover_hours", "takeover_hours = 48", "takeover_hours = 24"),
  ("dns.domain", "domain = \"rc.local\"", "domain = \"rd.local\""),
  ("dns.addresses", "addresses = [\"127.0.0.1\"]\n", ""),
  ("dns.port", "port = 5353", "port = 5354"),
  ("dns.ttl_seconds", "ttl_seconds = 5\n", ""),
  ("dns.resolv_conf", "/etc/weft/resolv.conf", "/etc/weft/servers"),
  ("dns.egress_grace_seconds", "egress_grace_seconds = 90", "egress_grace_seconds = 91"),
  ("docker.plugin", "/run/plugin.sock", "/run/weft.sock"),
  ("docker.engine", "/run/engine.sock", "/run/docker.sock"),
  ("docker.settings", "/d.json", "/e.json"),
  ("docker.proxy", "proxy = false", "proxy = true"),
  ("docker.attach_all", "attach_all = false", "attach_all = true"),
  ("docker.set_resolver", "set_resolver = false", "set_resolver = true"),
  ("docker.rewrite_inspect", "rewrite_inspect = true", "rewrite_inspect = false"),
  ("discovery.networks", "[\"web\", ", "[\"shop\", "),
  ("discovery.group", "group = 987", "group = 988"),
  ("api.address", ":6790", ":6791"),
  ("api.peer_access", "peer_access = \"capture\"", "peer_access = \"off\""),
  ("firewall.keep_source", "keep_source = true", "keep_source = false"),
  ("firewall.publish_for_peers", "publish_for_peers = false", "publish_for_peers = true"),
  ("firewall.enabled", "enabled = false", "enabled = true"),
  ("isolation.attachments", "attachments = \"all\"", "attachments = \"off\""),
  ("isolation.subnets", "172.20.", "172.21."),
  ("isolation.ipv6_prefixes", "fd00:1::", "fd00:2::"),
  ("isolation.other_ether_types", "\"drop\"", "\"pass\""),
  ("isolation.ether_types", "0x88f7", "0x88f8"),
  ("metrics.address", "0.0.0.0:6782", "0.0.0.0:6781"),
  ("metrics.peer_limit", "peer_limit = 40", "peer_limit = 41"),
  ("flows.enabled", "true # always", "false"), ("flows.file", "weft/seen", "weft/other"),
  ("flows.file_mib", "file_mib = 17", "file_mib = 18"),
  ("flows.files_kept", "files_kept = 7", "files_kept = 8"),
  ("ui.address", "127.0.0.1:8080", "127.0.0.1:8081"),
  ("store.path", "/var/lib/other.db", "/var/lib/else.db"),
  ("vtep", "port = 99", "port = 100"),
  ("fault", "loss = 10", "loss = 11"),
]
