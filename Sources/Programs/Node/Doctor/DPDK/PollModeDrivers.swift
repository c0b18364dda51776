// SPDX-License-Identifier: Apache-2.0

import Tuning

/// Maps devices to DPDK poll mode drivers (PMDs) and their Debian packages.
struct PollModeDrivers {
  /// The PMD for each kernel driver.
  static let ofKernelDriver: [String: String] = [
    "bnx2x": "bnx2x", "bnxt_en": "bnxt", "cxgb4": "cxgbe", "e1000": "e1000", "e1000e": "e1000",
    "ena": "ena", "enic": "enic", "fm10k": "fm10k", "gve": "gve", "i40e": "i40e", "iavf": "iavf",
    "ice": "ice", "idpf": "idpf", "igb": "e1000", "igbvf": "e1000", "igc": "igc", "ixgbe": "ixgbe",
    "ixgbevf": "ixgbe", "mlx4_core": "mlx4", "mlx5_core": "mlx5", "nfp": "nfp", "qede": "qede",
    "sfc": "sfc", "virtio-pci": "virtio", "vmxnet3": "vmxnet3",
  ]
  /// The PMD for each virtual device name prefix.
  private static let ofVirtualDevice: KeyValuePairs<String, String> = [
    "net_af_packet": "af_packet", "net_af_xdp": "af_xdp", "net_bonding": "bond",
    "net_failsafe": "failsafe", "net_memif": "memif", "net_null": "null", "net_pcap": "pcap",
    "net_ring": "ring", "net_tap": "tap", "net_virtio_user": "virtio", "virtio_user": "virtio",
  ]
  #if arch(arm64)
  static let directory: String = "/usr/lib/aarch64-linux-gnu/dpdk"
  #else
  static let directory: String = "/usr/lib/x86_64-linux-gnu/dpdk"
  #endif

  let files: SystemFiles

  static func driver(forVirtualDevice name: String) -> String? {
    ofVirtualDevice.first { name.hasPrefix($0.key) }?.value
  }

  /// Returns the package to install for a PMD; nil if it is installed or DPDK is not from Debian.
  func missingPackage(for driver: String) -> String? {
    // `pmds-23.0` holds the drivers of ABI 23, which is also the package name suffix.
    let versions: [Int] = files.entries(of: Self.directory).compactMap { name in
      name.hasPrefix("pmds-") ? Int(name.dropFirst("pmds-".count).prefix { $0 != "." }) : nil
    }
    guard let abi = versions.max(),
      !files.exists("\(Self.directory)/pmds-\(abi).0/librte_net_\(driver).so.\(abi)")
    else { return nil }
    let dash: String = driver.last?.isNumber == true ? "-" : ""
    return "librte-net-\(driver.replacing("_", with: "-"))\(dash)\(abi)"
  }
}
