// SPDX-License-Identifier: Apache-2.0

import HostNetwork
import Inet
import TestSupport
import Testing

@Suite struct AttachmentRecordTests {
  private static let text =
    "weft1 if=ethwe mac=02:00:00:00:00:0a ns=4026532345 ip=10.32.0.1/12,10.40.0.1/16 "
    + "path=/run/netns/c1"

  private func record(
    _ addresses: [String] = ["10.32.0.1/12", "10.40.0.1/16"], path: String = "/run/netns/c1"
  ) throws -> AttachmentRecord {
    AttachmentRecord(
      containerInterface: "ethwe", mac: try mac("02:00:00:00:00:0a"),
      addresses: try addresses.map { try prefix($0) }, namespaceInode: 4_026_532_345,
      namespacePath: path)
  }

  @Test func version6MarksADockerEndpointWithACustomName() throws {
    let alias = "weft6 if=lan mac=02:00:00:00:00:0a ns=7 ip=10.32.0.5/12 path=/a iso=1 docker=1"
    let record = try AttachmentRecord(decoding: alias)
    #expect(try record.encoded() == alias && record.isNamedByDocker)
    #expect((try? AttachmentRecord(decoding: alias.replacing("weft6", with: "weft4"))) == nil)
  }

  @Test(arguments: ["", "client=1,tso=0"]) func version7KeepsAGuestsOptions(
    _ options: String
  ) throws {
    let alias =
      "weft7 if=dpdk0 mac=02:00:00:00:00:0a ns=2 ip=10.32.0.5/12 path=/run/vm.sock iso=1 dpdk=1 "
      + "vhost=\(options)"
    let record = try AttachmentRecord(decoding: alias)
    #expect(try record.encoded() == alias && record.isDPDK && record.vhostOptions == options)
    #expect((try? AttachmentRecord(decoding: alias.replacing("weft7", with: "weft5"))) == nil)
    #expect((try? AttachmentRecord(decoding: alias.replacing(" dpdk=1", with: ""))) == nil)
  }

  @Test(arguments: [false, true]) func version2SaysWhetherItIsIsolated(isIsolated: Bool) throws {
    let plain = Self.text.replacing("weft1", with: "weft2")
    let alias = "\(plain) iso=\(isIsolated ? 1 : 0)"
    let record = try AttachmentRecord(decoding: alias)
    #expect(try record.isIsolated == isIsolated && record.encoded() == alias)
    #expect(try AttachmentRecord(decoding: Self.text).isIsolated == nil)
    for wrong in [plain, "\(plain) iso=2", "\(Self.text) iso=1"] {
      #expect((try? AttachmentRecord(decoding: wrong)) == nil)
    }
  }

  @Test func version3NamesAVLAN() throws {
    let plain = Self.text.replacing("weft1", with: "weft3")
    let record = try AttachmentRecord(decoding: "\(plain) vlan=bond0.7.100")
    #expect(record.vlan == VLAN(100, on: "bond0.7") && record.isIsolated == nil)
    for end in ["", " iso=1", " vlan=eth1", " vlan=.1", " vlan=a.0", " vlan=a.4095", " vlan=a.01"] {
      #expect((try? AttachmentRecord(decoding: plain + end)) == nil, "\(end)")
    }
  }

  @Test func recordIsWrittenAsDocumented() throws {
    #expect(try record().encoded() == Self.text)
    #expect(try AttachmentRecord(decoding: Self.text) == record())
  }

  @Test(arguments: [
    "/run/netns/with space", "/a%20b", "/new\nline", "/ümlaut", "/\u{7F}", "/", "/\u{311}x",
  ])
  func anyPathComesBackAsItWas(path: String) throws {
    let original = try record([], path: path)
    let text = try original.encoded()
    #expect(text.utf8.allSatisfy { 0x20...0x7E ~= $0 })
    #expect(try AttachmentRecord(decoding: text) == original)
  }

  @Test func recordThatDoesNotFitNamesTheLimit() throws {
    let addresses = (1...12).map { "10.100.100.\($0)/24" }
    let error = HostNetworkError.aliasTooLong(length: 267, limit: 255)
    #expect(throws: error) { try record(addresses).encoded() }
    #expect(error.description.contains("255"))
    let fitting = try record([], path: "/" + String(repeating: "x", count: 194))
    #expect(try fitting.encoded().utf8.count == 255)
  }

  @Test(arguments: ["", "uplink", "weft", "wefty thing", "Weft1 if=ethwe"])
  func foreignTextIsForeign(alias: String) {
    #expect(throws: AttachmentRecord.DecodingError.foreign) {
      _ = try AttachmentRecord(decoding: alias)
    }
  }

  @Test func laterVersionIsNamed() {
    #expect(throws: AttachmentRecord.DecodingError.unknownVersion("8")) {
      _ = try AttachmentRecord(decoding: "weft8 whatever")
    }
  }

  @Test(arguments: [
    ("if=ethwe", "if="), ("if=ethwe", "if=all"), ("if=ethwe", "if=%6Fthwe"),
    ("mac=02:00:00:00:00:0a", "mac=02:00:00:00:00:0A"), ("mac=02", "mac=03"),
    ("ns=4026532345", "ns=04026532345"), ("ns=4026532345", "ns=-1"), ("ns=4026532345", "ns=x"),
    ("ip=10.32.0.1/12,", "ip=10.32.0.1/12,,"), ("10.32.0.1/12", "10.32.0.1"),
    ("10.32.0.1/12", "224.0.0.1/12"), ("path=/run", "path=run"), ("path=/run", "path=/%zz"),
    ("path=/run", "path=/%FF"), ("path=/run", "path=/a b"), (" mac", "  mac"), ("c1", "c1 "),
    ("c1", "c%"), ("if=", "mac="),
  ])
  func everyOtherSpellingIsDamaged(part: String, replacement: String) throws {
    let range = try #require(Self.text.firstRange(of: part))
    var alias = Self.text
    alias.replaceSubrange(range, with: replacement)
    let error = #expect(throws: AttachmentRecord.DecodingError.self) {
      _ = try AttachmentRecord(decoding: alias)
    }
    guard case .damaged = error else {
      Issue.record("\(alias) gives \(String(describing: error))")
      return
    }
  }

  @Test func truncationsAndNoiseNeverTrapAndNeverChange() {
    let seed = testSeed()
    var generator = SeededGenerator(seed: seed)
    let bytes = Array(Self.text.utf8)
    for length in 0..<bytes.count { check(Array(bytes.prefix(length)), seed) }
    for _ in 0..<50_000 {
      var damaged = bytes
      for _ in 0..<Int.random(in: 1...3, using: &generator) {
        damaged[Int.random(in: 0..<damaged.count, using: &generator)] =
          UInt8.random(in: 0 ... .max, using: &generator)
      }
      check(damaged, seed)
      check((0..<60).map { _ in UInt8.random(in: 0 ... .max, using: &generator) }, seed)
    }
  }

  /// Checks that an alias that decodes also re-encodes identically.
  private func check(_ bytes: [UInt8], _ seed: UInt64) {
    let alias = String(decoding: bytes, as: UTF8.self)
    guard let record = try? AttachmentRecord(decoding: alias) else { return }
    #expect((try? record.encoded()) == alias, "seed \(seed)")
  }

  @Test func drawnAddressesAreLocalStations() {
    var generator = SeededGenerator(seed: testSeed(3))
    for _ in 0..<1000 {
      let address = MACAddress.randomStation(using: &generator)
      #expect(address.isStation && address.bits & 0x0200_0000_0000 != 0)
    }
  }
}
