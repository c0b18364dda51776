// SPDX-License-Identifier: Apache-2.0

internal import HostAPI
internal import Tuning

extension DPDKHostCheck {
  /// Kernel drivers that stay bound while DPDK uses the NIC.
  private static let bifurcatedDrivers: [String?] = ["mana", "mlx4_core", "mlx5_core"]

  /// Checks that DPDK can use the NIC at a PCI address and that the host does not need it.
  func findings(ofNICAt address: String) -> [HostCheckResult] {
    guard let nic = PCIDevice(address, in: files), nic.isNIC else {
      let all: [String] = files.entries(of: PCIDevice.bus)
      return [
        problem(
          all.contains(address) ? "\(address) is not a NIC" : "there is no PCI device \(address)",
          advice(toChooseAmong: all.compactMap { PCIDevice($0, in: files) }.filter(\.isNIC)))
      ]
    }
    let own: String? = nic.ownDriver
    let isBifurcated: Bool = Self.bifurcatedDrivers.contains(own)
    // Do not suggest binding the NIC if that could disconnect the host.
    if let danger = danger(ofTaking: nic, withItsGroup: !isBifurcated) { return [danger] }
    let found: [HostCheckResult] =
      missing(own.flatMap { PollModeDrivers.ofKernelDriver[$0] })
      + (isBifurcated ? lacks(ofBifurcated: nic, driver: own ?? "") : lacks(ofBound: nic))
    guard found.isEmpty else { return found }
    let group: String = nic.isOnVFIO ? nic.group.map { ", IOMMU group \($0)" } ?? "" : ""
    return [HostCheckResult(.dpdk, .ok, "\(address), driver \(nic.driver ?? "")\(group)")]
  }

  /// Suggests only the NICs that the host does not use.
  private func advice(toChooseAmong nics: [PCIDevice]) -> String {
    guard !nics.isEmpty else { return "this host has no NIC on the PCI bus" }
    let free: [String] = nics.filter { use.of($0) == nil }.map(\.address)
    let used: [String] = nics.compactMap { nic in use.of(nic).map { "\(nic.address) (\($0))" } }
    let choice: String =
      free.isEmpty
      ? "add a NIC or a virtual function for DPDK"
      : "name one of \(free.prefix(12).joined(separator: ", ")); `lspci -D` describes them"
    guard !used.isEmpty else { return choice }
    return "\(choice); in use by the kernel: \(used.prefix(4).joined(separator: ", "))"
  }

  private func danger(ofTaking nic: PCIDevice, withItsGroup: Bool) -> HostCheckResult? {
    if let reason = use.of(nic) {
      let function: String =
        nic.supportsSRIOV && !files.exists("\(nic.directory)/virtfn0")
        ? " (echo 1 > \(nic.directory)/sriov_numvfs)" : ""
      return problem(
        "\(nic.address) is in use, and giving it to DPDK may cut this host off: \(reason)",
        "give DPDK another NIC" + (nic.supportsSRIOV ? ", or a virtual function\(function)" : "")
          + "; if the host does not need this one, take it out of the host's network first")
    }
    guard withItsGroup, !nic.isWithoutIOMMU, let group = nic.group else { return nil }
    for other in nic.blockersInGroup {
      guard let reason = use.of(other) else { continue }
      return problem(
        "vfio needs all of IOMMU group \(group), and \(nic.address) shares it with "
          + "\(other.address), without which this host may be cut off: \(reason)",
        "give DPDK a NIC in another slot, or a virtual function with a group of its own")
    }
    return nil
  }

  private func lacks(ofBifurcated nic: PCIDevice, driver: String) -> [HostCheckResult] {
    guard nic.driver == driver else {
      return [
        problem(
          "DPDK drives \(nic.address) through the kernel's \(driver), but \(binding(of: nic))",
          "run: driverctl unset-override \(nic.address); modprobe \(driver)")
      ]
    }
    guard files.entries(of: "\(nic.directory)/infiniband_verbs").isEmpty else { return [] }
    return [
      problem(
        "\(nic.address) has no verbs device, which DPDK needs",
        "run: modprobe -a ib_uverbs \(driver.replacing("_core", with: "_ib"))")
    ]
  }

  private func lacks(ofBound nic: PCIDevice) -> [HostCheckResult] {
    if nic.isWithoutIOMMU {
      return [
        note(
          "\(nic.address) is used without an IOMMU: frames are copied, and it can write all memory",
          "if the host has an IOMMU, enable it and bind the NIC to vfio-pci")
      ]
    }
    var found: [HostCheckResult] = []
    if nic.group == nil {
      found.append(
        problem(
          "no IOMMU serves \(nic.address), and vfio-pci needs one",
          "\(adviceForIOMMU); or run without one, at the cost of one copy per frame: driverctl "
            + "set-override \(nic.address) uio_pci_generic"))
    }
    if !nic.isOnVFIO {
      found.append(
        problem(
          "DPDK needs \(nic.address) bound to vfio-pci, but \(binding(of: nic))",
          (nic.group == nil ? "with an IOMMU, " : "")
            + "run: \(installingDriverctl)driverctl set-override \(nic.address) vfio-pci"))
    }
    for other in nic.blockersInGroup {
      found.append(
        problem(
          "vfio needs all of IOMMU group \(nic.group ?? ""), and \(other.address) in it is bound "
            + "to \(other.driver ?? "")",
          other.isNIC
            ? "run: \(installingDriverctl)driverctl set-override \(other.address) vfio-pci"
            : "put \(nic.address) into another slot; `lspci -s \(other.address)` says what that is")
      )
    }
    return found
  }

  private func binding(of nic: PCIDevice) -> String {
    nic.driver.map { "it is bound to \($0)" } ?? "it has no driver"
  }

  private var installingDriverctl: String {
    files.exists("/usr/sbin/driverctl") ? "" : "apt install driverctl && "
  }

  /// Advice for enabling the IOMMU. The ACPI table DMAR indicates Intel's, and IVRS AMD's.
  private var adviceForIOMMU: String {
    let tables: [String] = files.entries(of: "/sys/firmware/acpi/tables")
    let words: [String] = files.lines(of: "/proc/cmdline").first ?? []
    let place: String = "GRUB_CMDLINE_LINUX in /etc/default/grub, run update-grub, and reboot"
    if let word = words.first(where: { $0.hasSuffix("iommu=off") }) {
      return "remove \(word) from \(place)"
    }
    if tables.contains("DMAR"), !words.contains(where: { $0.hasPrefix("intel_iommu=on") }) {
      return "add `intel_iommu=on iommu=pt` to \(place)"
    }
    return tables.contains("DMAR") || tables.contains("IVRS")
      ? "`dmesg | grep -i iommu` says why the kernel does not use it"
      : "switch VT-d or AMD-Vi on in the firmware, or give this virtual machine an IOMMU"
  }
}
