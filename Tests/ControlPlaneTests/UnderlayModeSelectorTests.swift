// SPDX-License-Identifier: Apache-2.0

import Config
import Testing

@testable import Components
@testable import ControlPlane
@testable import HostComponents

@Suite struct UnderlayModeSelectorTests {
  private func blocker(
    _ mode: UnderlayMode, _ name: String = "eth0", kind: String? = nil,
    _ change: (inout UnderlayModeSelector.Interface) -> Void = { _ in }
  ) -> String? {
    var interface = UnderlayModeSelector.Interface(name: name, kind: kind)
    change(&interface)
    return UnderlayModeSelector.blocker(mode: mode, interface: interface)
  }

  @Test func hardwareAndVethAreTriedUnlessSocketsAreWanted() {
    for kind in [nil, "veth"] {
      #expect(blocker(.automatic, kind: kind) == nil)
      #expect(blocker(.xdp, kind: kind) == nil)
      #expect(blocker(.socket, kind: kind) == "underlay.mode is \"socket\"")
    }
  }

  @Test func onlyNativeModeCutsWhatAnotherKernelJoined() {
    let needs = [nil, "veth", "bridge"].map {
      UnderlayModeSelector.Interface(name: "eth0", kind: $0).needsNative
    }
    #expect(needs == [false, true, false])
  }

  @Test func withoutAnInterfaceThereIsNothingToTry() {
    for mode in UnderlayMode.allCases {
      #expect(
        UnderlayModeSelector.blocker(mode: mode, interface: nil) == "no interface is configured")
    }
  }

  @Test(arguments: [
    ("bridge", "a bridge"), ("bond", "a bond"), ("vlan", "a VLAN"), ("macvlan", "a macvlan"),
    ("tun", "a tun or tap device"), ("team", "a team"),
    ("wireguard", "a WireGuard interface"), ("vxlan", "an interface of kind vxlan"),
  ])
  func whatIsMadeOfOthersIsTriedOnlyIfItHasToBe(kind: String, noun: String) {
    #expect(blocker(.automatic, "x0", kind: kind) == "x0 is \(noun)")
    #expect(blocker(.xdp, "x0", kind: kind) == (kind == "bond" ? "x0 is a bond" : nil))
    let interface = UnderlayModeSelector.Interface(name: "x0", kind: kind)
    #expect(UnderlayModeSelector.blocker(mode: .xdp, interface: interface, isGeneric: true) == nil)
  }

  @Test func theFastPathTakesBridgesBondsAndVLANs() {
    let taken = ["bridge", "bond", "vlan", "macvlan", "tun", "vxlan"].filter {
      UnderlayModeSelector.blocker(
        mode: .automatic, interface: .init(name: "x0", kind: $0), hasFastPath: true) == nil
    }
    #expect(taken == ["bridge", "bond", "vlan"])
  }

  @Test(arguments: [UnderlayMode.automatic, .xdp])
  func whatHasNoEthernetFramesIsNeverTried(mode: UnderlayMode) {
    #expect(blocker(mode, "lo") { $0.isLoopback = true } == "lo is the loopback interface")
    #expect(
      blocker(mode, "tun0", kind: "tun") { $0.isEthernet = false }
        == "tun0 is a tun or tap device")
    #expect(
      blocker(mode, "ib0") { $0.isEthernet = false } == "ib0 is not an Ethernet interface")
  }
}
