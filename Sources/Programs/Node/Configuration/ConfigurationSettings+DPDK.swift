// SPDX-License-Identifier: Apache-2.0

import Forwarding
package import Reports

/// The keys of `[dpdk]`, and those that name a device.
extension ConfigurationSettings {
  static let hugePages: ConfigurationSetting<Bool?> = .optionalFlag(
    ofDPDK(
      "huge_pages",
      "Whether DPDK's own memory is of huge pages; a NIC without an IOMMU needs them."),
    default: "true if a NIC is named and enough of them are free")

  static let dpdkMemory: ConfigurationSetting<Int?> = .optionalNumber(
    ofDPDK(
      "memory",
      "How much memory DPDK takes at its start, for rings and descriptions of frames; only that of "
        + "huge pages can grow later."),
    in: 16...65536, default: "what the devices need", unit: "MiB")

  static let dpdkZeroCopy: ConfigurationSetting<Bool> = .flag(
    ofDPDK(
      "zero_copy",
      "Whether NICs read and write the workers' frames in place where they can; false is for a "
        + "driver that fails at it."),
    default: true)

  /// A device of DPDK.
  static func device(_ name: ConfigurationKeyName) -> ConfigurationSetting<DPDKDevice?> {
    .optionalText(name, default: "none", accepted: DPDKDevice.accepted) { text in
      do throws(DPDKDevice.Refusal) { return .good(try DPDKDevice(text)) } catch {
        return .bad(error.problem)
      }
    }
  }

  private static func ofDPDK(_ name: String, _ meaning: String) -> ConfigurationKeyName {
    ConfigurationKeyName(table: "dpdk", name: name, takesEffect: .restart, meaning: meaning)
  }
}

extension ConfigurationReader {
  mutating func dpdk(of section: Section) -> DPDKOptions {
    var options: DPDKOptions = DPDKOptions()
    options.usesHugePages = value(ConfigurationSettings.hugePages, in: section) ?? nil
    options.memoryMebibytes = value(ConfigurationSettings.dpdkMemory, in: section) ?? nil
    options.allowsZeroCopy = value(ConfigurationSettings.dpdkZeroCopy, in: section) ?? true
    return options
  }
}

extension Configuration {
  /// All devices of DPDK that it names, the underlay's first.
  package var dpdkDevices: [DPDKDevice] { ([underlay.dpdk] + ports.map(\.dpdk)).compactMap(\.self) }
}
