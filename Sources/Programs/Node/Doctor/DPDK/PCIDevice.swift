// SPDX-License-Identifier: Apache-2.0

import Tuning

/// A function on the PCI bus, as sysfs shows it.
struct PCIDevice {
  static let bus: String = "/sys/bus/pci/devices"

  /// Like `0000:01:00.0`.
  let address: String
  private let files: SystemFiles

  /// Nil if there is none at this address.
  init?(_ address: String, in files: SystemFiles) {
    (self.address, self.files) = (address, files)
    guard files.exists(directory) else { return nil }
  }

  var directory: String { "\(Self.bus)/\(address)" }
  /// The kernel's driver that it is bound to.
  var driver: String? { files.name(behind: "\(directory)/driver") }
  /// Nil without an IOMMU.
  var group: String? { files.name(behind: "\(directory)/iommu_group") }
  /// Its NUMA node; nil where the firmware does not say.
  var node: Int? { files.number("\(directory)/numa_node").flatMap { $0 < 0 ? nil : $0 } }
  /// By the PCI base class of network controllers.
  var isNIC: Bool { files.number("\(directory)/class").map { $0 >> 16 == 2 } ?? false }
  /// Whether it can make virtual functions (SR-IOV).
  var offersFunctions: Bool { files.number("\(directory)/sriov_totalvfs") ?? 0 > 0 }
  /// Whether vfio has it, also by one of the variants of `vfio-pci`.
  var isOnVFIO: Bool { driver?.contains("vfio") ?? false }

  /// Whether it is given physical addresses: by uio, or by vfio in its mode without an IOMMU.
  var isWithoutIOMMU: Bool {
    ["uio_pci_generic", "igb_uio"].contains(driver)
      || files.word("\(directory)/iommu_group/name") == "vfio-noiommu"
  }

  /// The others of its IOMMU group whose drivers keep vfio from opening that.
  var blockersInGroup: [PCIDevice] {
    files.entries(of: "\(directory)/iommu_group/devices").compactMap { PCIDevice($0, in: files) }
      .filter { other in
        other.address != address && !other.isOnVFIO
          && ![nil, "pci-stub", "pcieport"].contains(other.driver)
      }
  }

  /// Its interfaces in this network namespace; nil if it has none in any.
  var interfaces: [String]? {
    // Those of virtio belong to a device below it.
    let owners: [String] = ["."] + files.entries(of: directory).filter { $0.hasPrefix("virtio") }
    return owners.map { "\(directory)/\($0)/net" }.first(where: files.exists).map(files.entries)
  }

  /// The kernel's driver for it, whichever it is bound to; nil if that cannot be told.
  var ownDriver: String? {
    guard let vendor = files.number("\(directory)/vendor"),
      let model = files.number("\(directory)/device")
    else { return nil }
    // One driver takes all devices of virtio, and it is often no module.
    if vendor == 0x1AF4 { return "virtio-pci" }
    if let driver, !isOnVFIO, !driver.contains("uio"), driver != "pci-stub" { return driver }
    func digits(_ number: Int) -> String {
      String(String(number | 1 << 32, radix: 16, uppercase: true).dropFirst())
    }
    let alias: String = "pci:v\(digits(vendor))d\(digits(model))"
    let release: String = files.word("/proc/sys/kernel/osrelease") ?? ""
    return files.lines(of: "/lib/modules/\(release)/modules.alias")
      .first { $0.count == 3 && $0[1].hasPrefix(alias) }?.last
  }
}
