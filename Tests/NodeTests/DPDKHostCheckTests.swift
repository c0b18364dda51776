// SPDX-License-Identifier: Apache-2.0

import Config
import Foundation
import HostAPI
import Inet
import Testing
import Tuning

@testable import Node

/// A directory that fakes a host's sysfs, procfs and installed packages.
///
/// It starts ready for DPDK: two NUMA nodes of four cores, and an ixgbe NIC on node 0 bound to
/// vfio-pci.
private final class ImitatedHost {
  static let nic = "0000:01:00.0"
  static let drivers = "\(PollModeDrivers.directory)/pmds-23.0"
  let root = FileManager.default.temporaryDirectory.path + "/weft-host-\(UUID())"
  var device = nic
  var more = "[dpdk]\nhuge_pages = true\nmemory = 256"
  var workers = [2, 3]
  var cores = Array(0..<8)
  var addresses: [String: [IPv4Address]] = [:]
  var isServed = false

  init() throws {
    for path in ["/lib.so", "/usr/sbin/driverctl"] { try write(path) }
    for name in ["ixgbe", "vhost", "mlx5", "af_xdp"] {
      try write("\(Self.drivers)/librte_net_\(name).so.23")
    }
    try write("/proc/sys/kernel/osrelease", "6.1.0")
    try write(
      "/lib/modules/6.1.0/modules.alias",
      """
      alias pci:v00008086d000010FBsv*sd*bc*sc*i* ixgbe
      alias pci:v000015B3d00001017sv*sd*bc*sc*i* mlx5_core
      """)
    try write("/sys/devices/system/node/online", "0-1")
    try write("/sys/devices/system/node/node0/cpulist", "0-3")
    try write("/sys/devices/system/node/node1/cpulist", "4-7")
    try pages(128, 0)
    try add(Self.nic, driver: "vfio-pci")
  }

  deinit { try? FileManager.default.removeItem(atPath: root) }

  func directory(_ path: String) throws {
    try FileManager.default.createDirectory(atPath: root + path, withIntermediateDirectories: true)
  }

  func write(_ path: String, _ text: String = "") throws {
    try directory(URL(filePath: path).deletingLastPathComponent().path)
    try Data((text + "\n").utf8).write(to: URL(filePath: root + path))
  }

  func remove(_ path: String) { try? FileManager.default.removeItem(atPath: root + path) }

  func link(_ path: String, to target: String) throws {
    remove(path)
    try directory(URL(filePath: path).deletingLastPathComponent().path)
    try FileManager.default.createSymbolicLink(
      atPath: root + path, withDestinationPath: root + target)
  }

  func pci(_ file: String, of address: String = nic) -> String {
    "/sys/bus/pci/devices/\(address)/\(file)"
  }

  /// Adds a PCI device to IOMMU group 7.
  func add(_ address: String, driver: String, kind: String = "0x020000") throws {
    let files = ["class": kind, "vendor": "0x8086", "device": "0x10fb", "numa_node": "0"]
    for (name, text) in files { try write(pci(name, of: address), text) }
    try write("/sys/kernel/iommu_groups/7/devices/\(address)")
    try link(pci("iommu_group", of: address), to: "/sys/kernel/iommu_groups/7")
    try bind(driver, address)
  }

  func bind(_ driver: String, _ address: String = nic, as interface: String? = nil) throws {
    try link(pci("driver", of: address), to: "/sys/bus/pci/drivers/\(driver)")
    if let interface { try directory(pci("net/\(interface)", of: address)) }
  }

  /// Sets the number of free 2 MiB huge pages on each NUMA node.
  func pages(_ first: Int, _ second: Int) throws {
    let nodes = "/sys/devices/system/node"
    let counts = [
      "\(nodes)/node0": first, "\(nodes)/node1": second, "/sys/kernel/mm": first + second,
    ]
    for (place, count) in counts {
      for name in ["nr", "free"] {
        try write("\(place)/hugepages/hugepages-2048kB/\(name)_hugepages", "\(count)")
      }
    }
  }

  func examination() throws -> DPDKHostCheck {
    let text = "[underlay]\nmode = 'dpdk'\ndpdk = '\(device)'\naddress = '192.0.2.1/24'\n\(more)"
    return DPDKHostCheck(
      configuration: try .parse(text: text, file: "weft.toml"), files: SystemFiles(root: root),
      cores: cores, workerCores: workers, addresses: addresses, libraryPath: "/lib.so",
      isServed: isServed)
  }

  /// Expects exactly these findings, each given as a level and message substrings separated by `|`.
  func says(_ expected: String..., at place: SourceLocation = #_sourceLocation) throws {
    let found = try examination().findings.filter { $0.level != .ok }
    let lines = found.map { "\($0.level) \($0.sentence)" }
    #expect(lines.count == expected.count, "\(lines)", sourceLocation: place)
    #expect(found.allSatisfy { !$0.advice.isEmpty }, sourceLocation: place)
    for (line, words) in zip(lines, expected) {
      for word in words.split(separator: "|") {
        #expect(line.contains(word), sourceLocation: place)
      }
    }
  }
}

/// DPDK readiness checks on fake hosts. `Tests/Clients/package` covers real hosts without a NIC.
@Suite struct DPDKHostCheckTests {
  private let address = [IPv4Address(bits: 0xC633_6401)]

  @Test func aReadyHostHearsNoComplaintAndAFileWithoutDPDKNothing() throws {
    let host = try ImitatedHost()
    try host.says()
    #expect(try host.examination().remarks().isEmpty)
    let plain = DPDKHostCheck(
      configuration: try .parse(text: "[mesh]", file: "weft.toml"), cores: [0], workerCores: [0],
      libraryPath: "/none")
    #expect(plain.findings.isEmpty)
  }

  @Test func problemsFailACheckAndNotesDoNot() throws {
    let host = try ImitatedHost()
    host.workers = [0]
    #expect(try host.examination().remarks().count == 1)
    host.remove("/lib.so")
    let error = #expect(throws: DaemonError.self) { try host.examination().remarks() }
    #expect(error?.code == .configuration)
  }

  @Test func missingPackagesAreNamed() throws {
    let host = try ImitatedHost()
    host.remove("/lib.so")
    host.remove("\(ImitatedHost.drivers)/librte_net_ixgbe.so.23")
    try host.says("problem|apt install weft-dpdk", "problem|apt install librte-net-ixgbe23")
    try host.write("/lib.so")
    // No driver package is suggested for an unknown NIC.
    try host.write(host.pci("device"), "0x0001")
    try host.says()
    try host.write(host.pci("vendor"), "0x1af4")
    try host.says("problem|librte-net-virtio23")
    try host.bind("igb")
    try host.write(host.pci("vendor"), "0x8086")
    try host.says("problem|librte-net-e1000-23", "problem|bound to igb")
    host.device = "net_af_packet0,iface=eth9"
    try host.directory("\(PollModeDrivers.directory)/pmds-25.0")
    try host.says("problem|librte-net-af-packet25")
  }

  @Test func aWrongAddressIsToldTheNICsThatThereAre() throws {
    let host = try ImitatedHost()
    host.device = "0000:02:00.0"
    try host.says("problem|there is no PCI device 0000:02:00.0|one of 0000:01:00.0;")
    try host.add(host.device, driver: "nvme", kind: "0x010802")
    try host.says("problem|is not a NIC|one of 0000:01:00.0;")
  }

  @Test func aWrongAddressIsNotToldToTakeANICInUse() throws {
    let host = try ImitatedHost()
    host.device = "0000:02:00.0"
    try host.bind("ixgbe", as: "eth1")
    host.addresses = ["eth1": address]
    let used = "in use by the kernel: 0000:01:00.0 (|eth1 has the address"
    try host.says("problem|add a NIC|\(used)")
    try host.add("0000:03:00.0", driver: "vfio-pci")
    try host.says("problem|name one of 0000:03:00.0;|\(used)")
  }

  @Test func anIdleNICIsToldHowToBindIt() throws {
    let host = try ImitatedHost()
    try host.bind("ixgbe", as: "eth1")
    // Every interface that is up has a link-local address and a multicast route.
    try host.write("/proc/net/if_inet6", "fe800000000000000000000000000001 03 40 20 80 eth1")
    try host.write("/proc/net/ipv6_route", "ff000000000000000000000000000000 08 0 eth1")
    try host.write("/proc/net/route", "eth10 00000000 010200C0")
    host.addresses = ["eth0": address]
    try host.says("problem|bound to ixgbe|run: driverctl set-override 0000:01:00.0 vfio-pci")
    host.remove("/usr/sbin/driverctl")
    host.remove(host.pci("driver"))
    try host.says("problem|has no driver|run: apt install driverctl && driverctl")
  }

  @Test func aNICInUseGetsAWarningAndNoCommandToBindIt() throws {
    let uses: [(String, (ImitatedHost) throws -> Void)] = [
      ("eth1 has the address 198.51.100.1", { $0.addresses = ["eth1": address] }),
      ("a port of bond0", { try $0.link("/sys/class/net/eth1/master", to: "/bond0") }),
      ("carries eth1.7", { try $0.write("/sys/class/net/eth1/upper_eth1.7") }),
      ("IPv6", { try $0.write("/proc/net/if_inet6", "20010db8 03 40 00 80 eth1") }),
      ("routes", { try $0.write("/proc/net/route", "eth1 00000000 010200C0") }),
      ("routes", { try $0.write("/proc/net/ipv6_route", "00000000 00 fe800001 eth1") }),
      ("another network namespace", { $0.remove($0.pci("net/eth1")) }),
    ]
    for (reason, use) in uses {
      for driver in ["ixgbe", "mlx5_core"] {
        let host = try ImitatedHost()
        try host.bind(driver, as: "eth1")
        try host.write(host.pci("sriov_totalvfs"), "8")
        try use(host)
        try host.says("problem|cut this host off|\(reason)|sriov_numvfs")
        #expect(try !host.examination().findings.contains { $0.advice.contains("driverctl") })
      }
    }
    let guest = try ImitatedHost()
    try guest.bind("virtio-pci")
    try guest.directory(guest.pci("virtio0/net/eth1"))
    guest.addresses = ["eth1": address]
    try guest.says("problem|cut this host off")
    guest.device = "net_af_xdp0,iface=eth1"
    try guest.says("note|cut this host off")
  }

  @Test func othersInTheIOMMUGroupAreJudgedByWhatTheyDo() throws {
    let (host, other) = (try ImitatedHost(), "0000:01:00.1")
    try host.add("0000:00:01.0", driver: "pcieport", kind: "0x060400")
    try host.add(other, driver: "vfio-pci")
    try host.says()
    try host.bind("ixgbe", other, as: "eth0")
    try host.says("problem|group 7|set-override \(other) vfio-pci")
    host.addresses = ["eth0": address]
    try host.says("problem|group 7|cut off|eth0 has the address|another slot")
    try host.bind("pci-stub", other)
    try host.add("0000:00:17.0", driver: "ahci", kind: "0x010601")
    try host.says("problem|bound to ahci|another slot")
  }

  @Test func aMissingIOMMUIsTracedToFirmwareOrCommandLine() throws {
    let host = try ImitatedHost()
    host.remove(host.pci("iommu_group"))
    try host.bind("ixgbe")
    try host.says("problem|no IOMMU|in the firmware|uio_pci_generic", "problem|with an IOMMU, run")
    try host.write("/sys/firmware/acpi/tables/DMAR")
    try host.says("problem|add `intel_iommu=on iommu=pt`", "problem")
    try host.write("/proc/cmdline", "quiet intel_iommu=on")
    try host.says("problem|dmesg", "problem")
    try host.write("/proc/cmdline", "quiet amd_iommu=off")
    try host.says("problem|remove amd_iommu=off from", "problem")

    try host.bind("uio_pci_generic")
    try host.says("note|frames are copied")
    host.more = "[dpdk]\nhuge_pages = false"
    try host.says("note", "problem|needs huge pages")
    host.more = ""
    try host.pages(0, 0)
    try host.says("note", "problem|0 MiB of huge pages are free, and DPDK needs 52 MiB")
  }

  @Test func aBifurcatedNICKeepsTheKernelsDriver() throws {
    let host = try ImitatedHost()
    try host.write(host.pci("vendor"), "0x15b3")
    try host.write(host.pci("device"), "0x1017")
    try host.says("problem|unset-override|modprobe mlx5_core")
    try host.bind("mlx5_core", as: "eth1")
    host.remove(host.pci("iommu_group"))
    try host.says("problem|modprobe -a ib_uverbs mlx5_ib")
    try host.directory(host.pci("infiniband_verbs/uverbs0"))
    try host.says()
  }

  @Test func hugePagesAreCountedOnTheNICsNode() throws {
    let host = try ImitatedHost()
    let command =
      "echo 128 > /sys/devices/system/node/node0/hugepages/hugepages-2048kB/nr_hugepages"
    try host.pages(10, 0)
    try host.says("problem|20 MiB of huge pages are free|\(command)")
    try host.pages(10, 512)
    try host.says("note|NUMA node 0|\(command)")
    try host.write("/sys/kernel/mm/hugepages/hugepages-2048kB/resv_hugepages", "500")
    try host.says("problem|44 MiB")
    host.isServed = true
    try host.says()
    (host.isServed, host.more) = (false, "")
    try host.pages(0, 0)
    try host.says("note|small pages")
    host.device = "net_vhost0,iface=/wire.sock"
    try host.says()
  }

  @Test func lockedMemoryMattersOnlyWithoutTheCapability() throws {
    let host = try ImitatedHost()
    try host.write("/proc/self/limits", "Max locked memory 8388608 8388608 bytes")
    try host.write("/proc/self/status", "Uid: 0 0 0 0\nCapEff: 0000000000004000")
    try host.says()
    try host.write("/proc/self/status", "Uid: 1000 1000 1000 1000\nCapEff: 0000000000000000")
    try host.says()
    try host.write("/proc/self/status", "Uid: 0 0 0 0\nCapEff: 0000000000001000")
    try host.says("problem|vfio locks 384 MiB, and 8 MiB|LimitMEMLOCK")
    try host.write("/proc/self/limits", "Max locked memory unlimited unlimited bytes")
    try host.says()
  }

  @Test func coresAreJudgedAndBetterOnesNamed() throws {
    let host = try ImitatedHost()
    host.workers = [0, 1]
    try host.says("note|core 0|workers.cores = [1, 2]")
    try host.write("/sys/devices/system/cpu/isolated", "2-3,7")
    #expect(SystemFiles(root: host.root).isolatedCores == [2, 3, 7])
    host.workers = [3, 4]
    try host.says("note|NUMA node 0|core 4|workers.cores = [2, 3]")
    try host.write(host.pci("numa_node"), "-1")
    try host.says()
    try host.write("/sys/devices/system/cpu/cpu3/topology/thread_siblings_list", "3-4")
    try host.says("note|cores 3 and 4|SMT")
    (host.cores, host.workers) = ([0, 1], [0, 1])
    try host.says("note|all cores|workers.cores = [1]")
  }

  @Test func aSocketThatWeftdServesNeedsItsFolder() throws {
    let host = try ImitatedHost()
    host.device = "net_vhost0,iface=/run/vm/1.sock,client=1"
    try host.says()
    host.device = "net_vhost0,iface=/run/vm/1.sock"
    try host.says("problem|mkdir -p /run/vm")
    try host.directory("/run/vm")
    try host.says()
    try host.write("/run/vm/1.sock")
    try host.says("problem|is not a socket")
  }
}
