// SPDX-License-Identifier: Apache-2.0

import Tuning

/// A PCI function in sysfs.
struct PCIDevice {
  static let bus: String = "/sys/bus/pci/devices"

  /// Like `0000:01:00.0`.
  let address: String
  private let files: SystemFiles

  /// Returns nil if no device has this address.
  init?(_ address: String, in files: SystemFiles) {
    (self.address, self.files) = (address, files)
    guard files.exists(directory) else { return nil }
  }

  var directory: String { "\(Self.bus)/\(address)" }
  /// The currently bound kernel driver.
  var driver: String? { files.name(behind: "\(directory)/driver") }
  /// The IOMMU group; nil without an IOMMU.
  var group: String? { files.name(behind: "\(directory)/iommu_group") }
  /// The NUMA node; nil if the firmware does not report one.
  var node: Int? { files.number("\(directory)/numa_node").flatMap { $0 < 0 ? nil : $0 } }
  /// Whether the PCI base class is network controller.
  var isNIC: Bool { files.number("\(directory)/class").map { $0 >> 16 == 2 } ?? false }
  /// Whether the device supports SR-IOV virtual functions.
  var supportsSRIOV: Bool { files.number("\(directory)/sriov_totalvfs") ?? 0 > 0 }
  /// Whether the device is bound to `vfio-pci` or a variant.
  var isOnVFIO: Bool { driver?.contains("vfio") ?? false }

  /// Whether DMA uses physical addresses, with UIO or VFIO's no-IOMMU mode.
  var isWithoutIOMMU: Bool {
    ["uio_pci_generic", "igb_uio"].contains(driver)
      || files.word("\(directory)/iommu_group/name") == "vfio-noiommu"
  }

  /// Other devices in the IOMMU group whose drivers prevent VFIO from opening it.
  var blockersInGroup: [PCIDevice] {
    files.entries(of: "\(directory)/iommu_group/devices").compactMap { PCIDevice($0, in: files) }
      .filter { other in
        other.address != address && !other.isOnVFIO
          && ![nil, "pci-stub", "pcieport"].contains(other.driver)
      }
  }

  /// The device's interfaces in this network namespace; nil if it has none in any namespace.
  var interfaces: [String]? {
    // Virtio interfaces belong to a child device.
    let owners: [String] = ["."] + files.entries(of: directory).filter { $0.hasPrefix("virtio") }
    return owners.map { "\(directory)/\($0)/net" }.first(where: files.exists).map(files.entries)
  }

  /// The device's native kernel driver, regardless of the current binding; nil if unknown.
  var ownDriver: String? {
    guard let vendor = files.number("\(directory)/vendor"),
      let model = files.number("\(directory)/device")
    else { return nil }
    // One driver handles all virtio devices, and it is often built in.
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
