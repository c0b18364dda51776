// SPDX-License-Identifier: Apache-2.0

/// Several DPDK devices that form one port.
public struct DPDKBond: Sendable, Equatable {
  public enum Mode: String, CaseIterable, Sendable {
    /// One member carries all frames, and another takes over if its link fails.
    case activeBackup = "active-backup"
    /// All members carry frames, as agreed with the switch (IEEE 802.1AX).
    case lacp
  }

  public static var memberCountMax: Int { 8 }

  public let mode: Mode
  public let members: [DPDKPort]

  public init(_ mode: Mode, of members: [DPDKPort]) {
    self.mode = mode
    self.members = members
  }
}

/// The condition of one device of a bond.
public struct BondMemberStatus: Sendable, Equatable {
  public enum State: String, Sendable {
    /// The device cannot be opened.
    case missing
    case down
    /// The link is up, but LACP has not agreed on its use.
    case negotiating
    /// The link is up, and another member is active.
    case backup
    case active
  }

  /// A PCI address, or the name of a virtual device.
  public let device: String
  public let state: State
  /// Why the device is missing.
  public let reason: String?

  public init(device: String, state: State, reason: String? = nil) {
    self.device = device
    self.state = state
    self.reason = reason
  }
}

extension DPDKPort {
  public init(_ bond: DPDKBond) {
    self.init(name: "\(bond.mode.rawValue) bond", devargs: "")
    self.bond = bond
  }
}
