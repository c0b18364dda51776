// SPDX-License-Identifier: Apache-2.0

import APICore
import Foundation
import Testing

@testable import weft_kube

/// Tests the installation of Weft's CNI configuration among the files of other software.
@Suite final class CNIListTests {
  private static let own = #"{"name":"weft","plugins":[{"type":"weft-cni"},{"type":"portmap"}]}"#
  private static let list = "net.d/10-weft.conflist"
  private let directory = FileManager.default.temporaryDirectory.path + "/weft-\(UUID())"

  init() throws {
    for name in ["net.d", "bin"] {
      try FileManager.default.createDirectory(
        atPath: "\(directory)/\(name)", withIntermediateDirectories: true)
    }
    try write("own", Self.own)
    try write("bin/weft-cni")
  }

  deinit { try? FileManager.default.removeItem(atPath: directory) }

  private func write(_ name: String, _ text: String = "") throws {
    try text.write(toFile: "\(directory)/\(name)", atomically: false, encoding: .utf8)
  }

  /// The installer of a pod that has just started.
  private var installer: CNIInstaller {
    CNIInstaller(
      Settings([
        "WEFT_CNI_CONF_DIR": "\(directory)/net.d", "WEFT_CNI_BIN_DIR": "\(directory)/bin",
        "WEFT_CNI_LIST": "\(directory)/own", "WEFT_SOCKET": "\(directory)/weft.sock",
      ]))
  }

  private var installed: Data { get throws { try SystemCalls.read("\(directory)/\(Self.list)") } }

  @discardableResult private func install() throws -> CNIList? {
    var installer = installer
    try installer.installConflist()
    return CNIList(try installed)
  }

  @Test func chainedPluginsKeepTheirPlaceAndTheirSettings() throws {
    try write(
      Self.list,
      #"{"plugins":[{"type":"weft-cni","old":1},{"type":"tuning"},{"type":"portmap"},"#
        + #"{"type":"istio-cni","exclude_namespaces":["a"]}]}"#)
    let list = try #require(try install())
    #expect(list.programs == ["weft-cni", "tuning", "portmap", "istio-cni"])
    #expect(list.document["name"].string == "weft")
    let plugins = list.document["plugins"].elements
    #expect(plugins.first?["old"] == .null)
    #expect(plugins.last?["exclude_namespaces"] == .list([.text("a")]))
  }

  @Test func aListThatIsRightIsNotWritten() throws {
    try write(Self.list, Self.own)
    try install()
    #expect(try installed == Data(Self.own.utf8))
  }

  @Test(arguments: ["", "{", "[]", #"{"plugins":[]}"#, #"{"plugins":7}"#])
  func aDamagedListIsReplaced(text: String) throws {
    try write("bin/portmap")
    try write(Self.list, text)
    #expect(try install()?.programs == ["weft-cni", "portmap"])
  }

  @Test func portmapIsLeftOutAndReportedUntilItArrives() throws {
    var installer = installer
    try installer.installConflist()
    #expect(CNIList(try installed)?.programs == ["weft-cni"])
    #expect(installer.problems.map(\.code) == [.cniPluginMissing])
    #expect(installer.problems.allSatisfy { $0.message.contains("hostPort has no effect") })
    try write(Self.list, #"{"plugins":[{"type":"weft-cni"},{"type":"istio-cni"}]}"#)
    try write("bin/istio-cni")
    // The target of a link may exist only on the host.
    try FileManager.default.createSymbolicLink(
      atPath: "\(directory)/bin/portmap", withDestinationPath: "\(directory)/absent")
    try installer.installConflist()
    #expect(CNIList(try installed)?.programs == ["weft-cni", "portmap", "istio-cni"])
    #expect(installer.problems.isEmpty)
  }

  @Test func nothingIsMissingFromADirectoryThatIsNotMounted() throws {
    try FileManager.default.removeItem(atPath: "\(directory)/bin")
    #expect(try install()?.programs == ["weft-cni", "portmap"])
    #expect(installer.problems.isEmpty)
  }

  @Test(arguments: ["10-weave", "10-flannel", "10-calico", "05-cilium"])
  func anotherPluginsListIsNamedAndBlocksANewNode(name: String) throws {
    try write("bin/portmap")
    try write("net.d/00-multus.conf", #"{"type":"multus-shim"}"#)
    #expect(installer.problems.isEmpty)
    try write("net.d/\(name).conflist", #"{"plugins":[{"type":"other"}]}"#)
    try install()
    #expect(installer.problems.map(\.code) == [.cniListShadowed])
    #expect(installer.obstacle?.message.contains("\(name).conflist") == true)
  }

  @Test func aLinkedListAndMultusWithAnotherNetworkAreNamed() throws {
    try write("bin/portmap")
    try write("net.d/00-multus.conf", #"{"type":"multus","delegates":[{"type":"flannel"}]}"#)
    #expect(installer.obstacle?.message.contains("00-multus.conf") == true)
    try FileManager.default.createSymbolicLink(
      atPath: "\(directory)/net.d/00-linked.conf", withDestinationPath: "/not/mounted")
    #expect(installer.obstacle?.message.contains("00-linked.conf") == true)
  }

  @Test(arguments: [("", true), ("another", false)])
  func chainedPluginsStayOnlyInTheirCluster(cluster: String, stays: Bool) throws {
    try write("net.d/10-weft.served", cluster)
    try write("net.d/10-weft.conflist", #"{"plugins":[{"type":"weft-cni"},{"type":"istio-cni"}]}"#)
    try install()
    let text = try String(contentsOfFile: "\(directory)/net.d/10-weft.conflist", encoding: .utf8)
    #expect(text.contains("istio-cni") == stays)
  }

  /// After version 0.7.0, only the files of weft-cni show that Weft has served the node.
  @Test(arguments: [true, false])
  func anotherPluginsListDoesNotBlockANodeThatWeftHasServed(isUpgraded: Bool) throws {
    try write("bin/portmap")
    if isUpgraded { try write("weft.sock.cni") } else { try install() }
    try write("net.d/10-weave.conflist", #"{"plugins":[{"type":"weave-net"}]}"#)
    try install()
    // A reboot empties /run.
    try? FileManager.default.removeItem(atPath: "\(directory)/weft.sock.cni")
    #expect(installer.problems.map(\.code) == [.cniListShadowed])
    #expect(installer.obstacle == nil)
    #expect(WeaveNetCheck.obstacle(installer, hasBridge: false) == nil)
    #expect(WeaveNetCheck.obstacle(installer, hasBridge: true) != nil)
    try installer.remove()
    #expect(installer.obstacle != nil)
  }
}
