// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Dataplane
import Forwarding
import SimulatedPorts
import Workloads

/// `pktbench replay`: runs capture files through the switch in user space, without privileges.
struct ReplayCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "replay",
    abstract: "Run captured frames through the switch and write what it sends.",
    discussion: """
      One worker forwards the frames of all input files one at a time, in timestamp order, and \
      learns MAC addresses as weftd does. The result is deterministic. Each port has an input \
      file, IN, and an output file, OUT; either may be omitted, but OUT keeps its leading comma. \
      Files are classic Ethernet pcap.

      EXAMPLES
        pktbench replay --station a.pcap,a-out.pcap --station ,b-out.pcap
        pktbench replay --underlay wire.pcap --station ,inside.pcap --vtep 192.0.2.2:42
        pktbench replay --station a.pcap --station ,b.pcap --fault loss=1.5,reordering=10,seed=7

      EXIT CODES
        0     every frame is accounted for
        1     some are not, or a file cannot be read or written
        64    usage error
      """)

  @Option(help: ArgumentHelp("The underlay's files.", valueName: "IN[,OUT]"))
  var underlay: ReplayFiles?

  @Option(
    help: ArgumentHelp("The files of an access port; repeat for each port.", valueName: "IN[,OUT]"))
  var station: [ReplayFiles] = []

  @Option(help: ArgumentHelp("A remote VXLAN endpoint.", valueName: "ADDRESS:VNI"))
  var vtep: [VXLANEndpointArgument] = []

  @Option(
    help: ArgumentHelp(
      "The local underlay address, used as the outer source (default: 192.0.2.1).",
      valueName: "ADDRESS"))
  var address: ReplayAddress?

  @Option(
    help: ArgumentHelp(
      """
      Inject faults on every port: seed=N and any of loss, duplication, reordering, corruption and \
      truncation in percent.
      """, valueName: "KIND=PERCENT,..."))
  var fault: FaultInjectionArgument?

  func validate() throws {
    guard underlay != nil || !station.isEmpty else {
      throw ValidationError("There is no port; give --underlay or --station.")
    }
    guard vtep.isEmpty || underlay != nil else {
      throw ValidationError("--vtep needs --underlay.")
    }
    guard station.count <= PcapReplaySwitch.stationPortCountMax else {
      throw ValidationError("At most \(PcapReplaySwitch.stationPortCountMax) stations.")
    }
    let files = station + (underlay.map { [$0] } ?? [])
    var known = Set(files.compactMap(\.input).map(ResolvedFile.init))
    for output in files.compactMap(\.output) where !known.insert(ResolvedFile(output)).inserted {
      throw ValidationError("\(output) is to be written, and is there twice; give another OUT.")
    }
  }

  func run() throws {
    var options = PcapReplaySwitch.Options(
      underlay: underlay, stations: station, endpoints: vtep.map(\.endpoint),
      faults: fault?.settings)
    if let address { options.address = address.address }
    let result = try PcapReplaySwitch(options).run()
    print(result.text, terminator: "")
    if !result.isBalanced { throw ExitCode.failure }
  }
}
