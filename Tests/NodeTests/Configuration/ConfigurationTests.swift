// SPDX-License-Identifier: Apache-2.0

import Components
import ControlPlane
import Forwarding
import Foundation
import Inet
import Logging
import MeshAPI
import Sealing
import TestSupport
import Testing

@testable import Config
@testable import TOML

@Suite struct ConfigurationTests {
  @Test func nothingIsRequired() throws {
    let configuration = try Configuration.parse(text: "", file: "x.toml")
    #expect(configuration.logLevel == .info)
    #expect(configuration.underlay.interface == nil)
    #expect(configuration.underlay.mode == .automatic)
    #expect(configuration.underlay.vxlanPort == 4789)
    #expect(configuration.underlay.xdp == .automatic)
    #expect(configuration.underlay.copiesDSCP == false)
    #expect(configuration.underlay.memif == nil)
    #expect(configuration.underlay.dpdk.isEmpty)
    #expect(configuration.underlay.address == nil)
    #expect(configuration.underlay.mac == nil)
    #expect(configuration.underlay.mtu == 1500)
    #expect(configuration.workers.cores == nil)
    #expect(configuration.workers.idle == .adaptive)
    #expect(configuration.workers.frames == 16384)
    #expect(configuration.overlay.mtu == nil)
    #expect(configuration.api.socket == "/run/weft/weft.sock")
    #expect(configuration.api.address == nil)
    #expect(configuration.attachments.onStop == .remove)
    #expect(configuration.attachments.xdp == .automatic)
    #expect(configuration.attachments.leaseSeconds == 300)
    #expect(!configuration.hasMesh && configuration.meshOptions(hostName: "h") == nil)
    #expect(configuration.vteps.isEmpty)
    #expect(configuration.faults.isEmpty)
  }

  @Test func everyKeyReachesItsPlace() throws {
    let configuration = try Configuration.parse(text: completeFile, file: "x.toml")
    #expect(configuration.logLevel == .trace)
    #expect(configuration.underlay.interface == "wan")
    #expect(configuration.underlay.mode == .socket)
    #expect(configuration.underlay.vxlanPort == 8472)
    #expect(configuration.underlay.xdp == .generic)
    #expect(configuration.underlay.copiesDSCP == true)
    #expect(configuration.underlay.memif == nil)
    #expect(configuration.underlay.dpdk.isEmpty)
    #expect(configuration.underlay.address == nil)
    #expect(configuration.underlay.mac == nil)
    #expect(configuration.underlay.mtu == 1500)
    #expect(configuration.workers.cores == [3, 1])
    #expect(configuration.workers.idle == .spin)
    #expect(configuration.workers.frames == 4096)
    #expect(configuration.overlay.mtu == 1376)
    #expect(configuration.api.socket == "/run/other.sock")
    #expect(configuration.api.address == SocketAddress("127.0.0.1:6790"))
    #expect(configuration.attachments.onStop == .keep)
    #expect(configuration.attachments.leaseSeconds == 90)
    #expect(configuration.attachments.xdp == .native)
    #expect(configuration.hasMesh)
    #expect(configuration.mesh.name == PeerName(bits: 0x0200_0000_000A))
    #expect(configuration.mesh.nickname == "left")
    #expect(configuration.mesh.port == 6780)
    #expect(configuration.mesh.listenAddress == UnderlayAddress(bits: 0xC000_0201))
    #expect(configuration.mesh.peers == ["host-b", "192.0.2.3:6784"].compactMap { PeerTarget($0) })
    #expect(configuration.mesh.passwordFile == "/etc/weft/password")
    #expect(configuration.mesh.acceptedPasswordFiles == ["/etc/weft/new", "/etc/weft/old"])
    #expect(configuration.mesh.cipher == .chacha20poly1305)
    #expect(configuration.mesh.rekeySeconds == 600)
    #expect(configuration.mesh.hasDiscovery == false)
    #expect(configuration.mesh.connectionCountMax == 50)
    #expect(
      configuration.mesh.trustedSubnets
        == ["10.0.0.0/8", "192.0.2.0/24"].compactMap { UnderlayPrefix($0) })
    #expect(configuration.mesh.password == nil)
    #expect(configuration.ipam.range == IPv4Prefix("10.40.0.0/13").map { .network($0) })
    #expect(configuration.ipam.defaultSubnet == IPv4Prefix("10.40.1.0/24"))
    #expect(configuration.ipam.hostCount == 5)
    #expect(configuration.ipam.seed == [PeerName(bits: 0x0200_0000_000B)])
    #expect(configuration.ipam.isObserver == true)
    #expect(configuration.ipam.takeoverHours == 48)
    #expect(configuration.ipam.ipv6 == ContainerIPv6Prefix("fd00:7::/96").map { .prefix($0) })
    #expect(configuration.storePath == "/var/lib/other.db")
    #expect(
      configuration.vteps == [
        .init(
          address: UnderlayAddress(bits: 0xC000_0202), network: VirtualNetwork(bits: 42), port: 4789
        ),
        .init(
          address: UnderlayAddress(bits: 0xC000_0203), network: VirtualNetwork(bits: 43), port: 99),
      ])
    #expect(
      configuration.faults == [
        FaultInjectionRule(
          interface: "weft0",
          settings: FaultInjectionRates(
            seed: 7, loss: 100_000, duplication: 5000, reordering: 1, corruption: 1_000_000,
            truncation: 333_333)),
        FaultInjectionRule(
          interface: "containers", settings: FaultInjectionRates(seed: 1, loss: 20_000)),
      ])
  }

  @Test func theSampleFilesHoldEveryKey() {
    let keys = SectionDocumentation.all.flatMap(\.keys)
    let files: String = [
      completeFile, fileWithPorts, fileWithDPDK, fileWithUplink, fileWithKeys, fileWithDeclarations,
      fileOfNode,
    ].joined()
    for key in keys { #expect(files.contains("\(key.name) = "), "\(key.dottedName)") }
    #expect(keys.count == 151)
  }

  @Test func otherSpellingsOfTheSameTOMLMeanTheSame() throws {
    let spelled = try Configuration.parse(
      text: """
        underlay = { 'interface' = 'wan', mode = "socket", "vxlan\\u005fport" = 0x2118, \
        xdp = "generic", \
        copy_dscp = true, transmit_ring = true }
        log_level = '''trace'''
        datapath = 'segments'
        workers.cores = [ # the slow ones stay free
          3,
          1, ]
        workers.idle = "spin"
        workers.frames = 4_096
        api.socket = "/run/other.sock"
        api.address = "127.0.0.1:6790"
        api.peer_access = "capture"
        firewall.enabled = false
        firewall.keep_source = true
        firewall.publish_for_peers = false
        isolation = { attachments = 'all', subnets = ['172.20.0.0/16'], other_ether_types = 'drop',\
         ipv6_prefixes = ['FD00:0001:0::/64'], ether_types = ['0x88F7'] }
        metrics = { address = "0.0.0.0:6782", peer_limit = 4_0 }
        flows = { enabled = true, file = "/var/log/weft/seen", file_mib = 17, files_kept = 7 }
        ui = { address = "127.0.0.1:8080" }
        overlay.mtu = +1376
        overlay.flooding = 'all'
        vtep = [ { address = "192.0.2.2", vni = 42 },
          { address = "192.0.2.3", vni = 0b101011, port = 99 } ]
        attachments = { on_stop = "keep", lease_seconds = 90, xdp = "native" }
        mesh = { name = "2::a", nickname = "l\\u0065ft", port = 6_780, listen = '192.0.2.1', \
        addresses = ['203.0.113.7:16783'], force_tcp = true, peers = ["host-b",
          "192.0.2.3:6784"], password_file = "/etc/weft/password", discovery = false, \
        accepted_password_files = ['/etc/weft/new', "/etc/weft/old",], rekey_seconds = 6_00, \
        cipher = "chacha20\\u0070oly1305", library_ciphers = true, relay = false, \
        connection_limit = 0x32, trusted_subnets = ["10.0.0.0/8", "192.0.2.0/24",] }
        ipam = { range = "10.40.0.0/13", default_subnet = '10.40.1.0/24', host_count = 0b101, \
        seed = [ "2::b" ], observer = true, takeover_hours = 4_8, ipv6_prefix = "FD00:7::/96" }
        dns = { domain = "rc\\u002elocal", addresses = [ '127.0.0.1' ], port = 5_353, \
        ttl_seconds = 0x5, resolv_conf = "/etc/weft/resolv.conf", egress_grace_seconds = 9_0 }
        docker = { plugin = "/run/plugin.sock", engine = '/run/engine.sock', \
        settings = '/d.json', proxy = false, attach_all = false, set_resolver = false, \
        rewrite_inspect = true }
        discovery.networks = ['web', '10.40.0.0/24']
        discovery.group = 9_87
        store.path = "/var/lib/other.db"
        [[fault]]
        interface = "weft0"
        seed = 7
        loss = 1e1
        duplication = 5E-1
        reordering = 0.0001
        corruption = 100.0
        truncation = 33.3333
        [[fault]]
        interface = 'containers'
        loss = 2.0
        """, file: "x.toml")
    #expect(spelled == (try Configuration.parse(text: completeFile, file: "y.toml")))
  }

  @Test(arguments: try files(in: "configs", suffix: ".toml"))
  func fileInConfigsLoadsAndBeginsWithWhatItIsFor(_ path: String) throws {
    let configuration = try Configuration.load(path: path)
    // A restart of a service must not detach its containers; a demo leaves nothing behind.
    let isService = !path.contains("two-hosts") && !path.hasSuffix("memif-vxlan.toml")
    #expect(configuration.attachments.onStop == (isService ? .keep : .remove))
    let lines = try String(contentsOfFile: path, encoding: .utf8).split(separator: "\n")
    #expect(lines.prefix(8).allSatisfy { $0.hasPrefix("#") }, "\(path)")
  }

  @Test func theSingleHostHasNoEndpoints() throws {
    let path = repository.appending(path: "configs/single-host.toml").path
    let alone = try Configuration.load(path: path)
    #expect(alone.vteps.isEmpty)
    #expect(alone.attachments.onStop == .keep && alone.underlay.xdp == .generic)
  }

  @Test func theHostBehindABridgeNeedsNoAFXDP() throws {
    let path = repository.appending(path: "configs/socket.toml").path
    let host = try Configuration.load(path: path)
    #expect(host.underlay.interface == "br0" && host.underlay.mode == .automatic)
    #expect(host.hasMesh && !host.mesh.peers.isEmpty)
  }

  @Test func theEncryptedHostHasOnePasswordAndRenewsKeys() throws {
    let path = repository.appending(path: "configs/encrypted.toml").path
    let mesh = try Configuration.load(path: path).mesh
    #expect(mesh.passwordFile == "/etc/weft/mesh-password")
    #expect(mesh.acceptedPasswordFiles.isEmpty)
    #expect(mesh.cipher == nil && mesh.rekeySeconds == 1800)
  }

  @Test func theFileForPerformanceLeavesACoreAndNeverSleeps() throws {
    let path = repository.appending(path: "configs/performance.toml").path
    let fast = try Configuration.load(path: path)
    #expect(fast.workers.cores == [1, 2, 3])
    #expect(fast.workers.idle == .spin)
    #expect(fast.workers.frames == 32768)
    #expect(fast.underlay.xdp == .native && fast.underlay.mode == .xdp)
    try fast.validate(against: MachineFacts(cores: [0, 1, 2, 3], interfaces: ["eth0"]))
  }

  @Test func theAFXDPHostPollsOnAPinnedCoreAndJoinsWithAToken() throws {
    let host = try Configuration.load(path: repository.appending(path: "configs/af-xdp.toml").path)
    #expect(host.datapath == .engine && host.underlay.mode == .xdp)
    #expect(host.workers.cores == [1] && host.workers.idle == .spin)
    #expect(host.mesh.tokenFile == "/etc/weft/token")
  }

  @Test func theReadmeShowsTheAFXDPFileWithoutItsHeader() throws {
    func text(_ path: String) throws -> String {
      try String(contentsOf: repository.appending(path: path), encoding: .utf8)
    }
    let settings = try text("configs/af-xdp.toml").split(separator: "\n\n", maxSplits: 1)[1]
    let block = "```toml\n# /etc/weft/weft.toml on host-c\n\(settings)```\n"
    #expect(try text("README.md").contains(block))
  }

  @Test(arguments: ["performance", "dpdk"])
  func aFastHostLeavesOrdinaryContainersTheirOffloads(_ name: String) throws {
    let fast = try Configuration.load(path: repository.appending(path: "configs/\(name).toml").path)
    #expect(fast.datapath == .automatic && !fast.ports.isEmpty)
  }

  @Test func theTwoHostsOfTheExampleNameEachOther() throws {
    let directory = repository.appending(path: "configs").path
    let one = try Configuration.load(path: "\(directory)/two-hosts-a.toml")
    let other = try Configuration.load(path: "\(directory)/two-hosts-b.toml")
    #expect(one.vteps.map(\.address.description) == ["192.0.2.2"])
    #expect(other.vteps.map(\.address.description) == ["192.0.2.1"])
    #expect(one.vteps.map(\.network) == other.vteps.map(\.network))
    #expect(one.api.socket == "/run/weft-a/weft.sock")
    #expect(other.api.socket == "/run/weft-b/weft.sock")
    #expect(one.workers.cores == [0] && other.workers.cores == [1])
  }
}

/// A valid configuration with non-default values for all keys except those for ports, memif and
/// DPDK.
let completeFile = """
  log_level = "trace"
  datapath = "segments"

  [underlay]
  interface = "wan"
  mode = "socket"
  vxlan_port = 8472
  xdp = "generic"
  copy_dscp = true
  transmit_ring = true

  [workers]
  cores = [3, 1]
  idle = "spin"
  frames = 4096

  [overlay]
  mtu = 1376
  flooding = "all"

  [api]
  socket = "/run/other.sock"
  address = "127.0.0.1:6790"
  peer_access = "capture"

  [attachments]
  on_stop = "keep"
  lease_seconds = 90
  xdp = "native"

  [store]
  path = "/var/lib/other.db"

  [mesh]
  name = "02:00:00:00:00:0a"
  nickname = "left"
  port = 6780
  listen = "192.0.2.1"
  addresses = ["203.0.113.7:16783"]
  peers = ["host-b", "192.0.2.3:6784"]
  password_file = "/etc/weft/password"
  accepted_password_files = ["/etc/weft/new", "/etc/weft/old"]
  cipher = "chacha20poly1305"
  library_ciphers = true
  rekey_seconds = 600
  discovery = false
  relay = false
  force_tcp = true
  connection_limit = 50
  trusted_subnets = ["10.0.0.0/8", "192.0.2.0/24"]

  [ipam]
  range = "10.40.0.0/13"
  default_subnet = "10.40.1.0/24"
  host_count = 5
  seed = ["02:00:00:00:00:0b"]
  observer = true
  takeover_hours = 48
  ipv6_prefix = "fd00:7::/64"

  [dns]
  domain = "rc.local"
  addresses = ["127.0.0.1"]
  port = 5353
  ttl_seconds = 5
  resolv_conf = "/etc/weft/resolv.conf"
  egress_grace_seconds = 90

  [docker]
  plugin = "/run/plugin.sock"
  engine = "/run/engine.sock"
  settings = "/d.json"
  proxy = false
  attach_all = false
  set_resolver = false
  rewrite_inspect = true

  [discovery]
  networks = ["web", "10.40.0.0/24"]
  group = 987

  [firewall]
  enabled = false
  keep_source = true
  publish_for_peers = false

  [isolation]
  attachments = "all"
  subnets = ["172.20.0.0/16"]
  ipv6_prefixes = ["fd00:1::/64"]
  other_ether_types = "drop"
  ether_types = ["0x88f7"]

  [metrics]
  address = "0.0.0.0:6782"
  peer_limit = 40

  [flows]
  enabled = true # always
  file = "/var/log/weft/seen"
  file_mib = 17
  files_kept = 7

  [ui]
  address = "127.0.0.1:8080"

  [[vtep]]
  address = "192.0.2.2"
  vni = 42

  [[vtep]]
  address = "192.0.2.3"
  vni = 43
  port = 99

  [[fault]]
  interface = "weft0"
  seed = 7
  loss = 10
  duplication = 0.5
  reordering = 0.0001
  corruption = 100
  truncation = 33.33333

  [[fault]]
  interface = "containers"
  loss = 2

  """

/// The checkout these tests were built from.
let repository = URL(filePath: #filePath)
  .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()
  .deletingLastPathComponent()

func files(in directory: String, suffix: String) throws -> [String] {
  let path = repository.appending(path: directory).path
  let names = try FileManager.default.contentsOfDirectory(atPath: path)
  return names.filter { $0.hasSuffix(suffix) }.sorted().map { "\(path)/\($0)" }
}

/// Parses a configuration and returns its error messages.
func mistakes(in text: String, against machine: MachineFacts? = nil) -> [String] {
  do throws(ConfigurationErrors) {
    _ = try Configuration.parse(text: text, file: "x.toml", against: machine)
    return []
  } catch {
    return error.issues.map(\.description)
  }
}

extension Configuration {
  /// `[mesh]` as the control plane receives it.
  func meshOptions(hostName: String) -> Mesh? {
    ControlPlaneOptions(self, hostName: hostName).mesh
  }
}
