// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// weftd startup, and the exit codes and messages of failed starts.
  @Suite struct StartTests {
    /// Exit codes from `sysexits.h`.
    private static let unavailable: Int32 = 69
    private static let permission: Int32 = 77
    private static let configuration: Int32 = 78

    @Test(.timeLimit(.minutes(5))) func checkAcceptsAGoodFile() throws {
      try Testbed.run(containers: 0) { bed in
        let outcome = try attempt(try bed.a.weftdCommand("--check", bed.a.configFile))
        #expect(outcome.status == 0, "\(outcome)")
      }
    }

    @Test(.timeLimit(.minutes(5)), arguments: ["--check", "--config"])
    func unknownKeyIsNamed(option: String) throws {
      try Testbed.run(containers: 0) { bed in
        let text = bed.a.config(top: "log_levle = \"info\"")
        let file = try bed.a.writeConfig(text, name: "typing-error.toml")
        let outcome = try attempt(try bed.a.weftdCommand(option, file))
        #expect(outcome.status == Self.configuration, "\(outcome)")
        let told = outcome.errorLines.filter { $0.contains("log_levle") }
        #expect(told.count == 1, "\(outcome)")
        #expect(told.first?.contains("typing-error.toml:2") == true, "\(outcome)")
      }
    }

    @Test(.timeLimit(.minutes(5))) func missingFileIsNamed() throws {
      try Testbed.run(containers: 0) { bed in
        let outcome = try attempt(try bed.a.weftdCommand("--config", "\(bed.a.configFile).absent"))
        #expect([66, Self.configuration].contains(outcome.status), "\(outcome)")
        let told = outcome.errorLines.filter { $0.contains("weftd.toml.absent") }
        #expect(told.count == 1, "\(outcome)")
      }
    }

    /// At boot the interface and its address may come later than weftd.
    @Test(.timeLimit(.minutes(5))) func missingInterfaceIsNamedByACheckAndWaitedForByAStart() throws
    {
      try Testbed.run(containers: 0) { bed in
        bed.a.stop()
        try bed.a.namespace.ip("link del eth0")
        let outcome = try attempt(try bed.a.weftdCommand("--check", bed.a.configFile))
        #expect(outcome.status == Self.configuration, "\(outcome)")
        let told = outcome.errorLines.filter { $0.contains("interface \"eth0\" does not exist") }
        #expect(told.count == 1, "\(outcome)")

        try bed.a.start()
        let waiting = "interface eth0 is not there yet; waiting for it"
        #expect(try bed.a.status().problems == [waiting])
        let (one, other) = (try TestContainer(1), try TestContainer(2))
        try bed.a.attach(one)
        try bed.b.attach(other)
        try bed.connect()
        try one.pingEventually(other)
        try other.pingEventually(one)
        #expect(try bed.a.status().problems == [])
        #expect(try bed.a.status().losses.underlay == 0)
      }
    }

    @Test(.timeLimit(.minutes(5))) func withoutRootItSaysSo() throws {
      try Testbed.run(containers: 0) { bed in
        bed.a.stop()
        // Other users may not have access to the build directory.
        let copy = bed.a.directory.appendingPathComponent("weftd")
        try FileManager.default.copyItem(
          at: URL(fileURLWithPath: try Programs.weftd).resolvingSymlinksInPath(), to: copy)
        let other = words("setpriv --reuid=65534 --regid=65534 --clear-groups")
        let outcome = try attempt(
          bed.a.namespace.command(other + [copy.path, "--config", bed.a.configFile]))
        #expect(outcome.status == Self.permission, "\(outcome)")
        #expect(outcome.errorLines.count == 1, "\(outcome)")
        #expect(outcome.errors.contains("root"), "\(outcome)")
        #expect(try bed.a.namespace.interfaces() == ["eth0"])
      }
    }

    @Test(.timeLimit(.minutes(5))) func secondDaemonOfAHostIsRefusedAndTheFirstGoesOn() throws {
      try Testbed.run(containers: 1) { bed in
        let outcome = try attempt(try bed.a.weftdCommand("--config", bed.a.configFile))
        #expect(outcome.status == Self.unavailable, "\(outcome)")
        #expect(outcome.errorLines.count == 1, "\(outcome)")
        #expect(outcome.errors.contains("another weftd"), "\(outcome)")
        try expectService(bed)
      }
    }

    @Test(.timeLimit(.minutes(5))) func secondDaemonOnASocketIsRefusedAndTheFirstGoesOn() throws {
      try Testbed.run(containers: 1) { bed in
        let other = try TestHost(.b)
        try other.namespace.ip("link add eth0 type veth peer name wire0")
        try other.namespace.ip("address add \(other.place.address)/24 dev eth0")
        try other.namespace.ip("link set eth0 up")
        try other.writeConfig(other.config().replacing(other.socket, with: bed.a.socket))
        let outcome = try attempt(try other.weftdCommand("--config", other.configFile))
        #expect(outcome.status == Self.unavailable, "\(outcome)")
        let told = "api.socket: another weftd answers on \(bed.a.socket)"
        #expect(outcome.errorLines.filter { $0.contains(told) }.count == 1, "\(outcome)")
        #expect(try other.namespace.interfaces() == ["eth0", "wire0"])
        try expectService(bed)
      }
    }

    private func expectService(_ bed: Testbed) throws {
      #expect(try bed.a.attachments().map(\.state) == ["attached"])
      try bed.containersOfA[0].ping(bed.containersOfB[0])
    }

    @Test(.timeLimit(.minutes(5))) func commandWithoutDaemonSaysThatItDoesNotAnswer() throws {
      try Testbed.run(containers: 0) { bed in
        bed.a.stop()
        let outcome = try bed.a.sendQuery(["status"])
        #expect(outcome.status == Self.unavailable, "\(outcome)")
        #expect(outcome.errorLines.count == 1, "\(outcome)")
      }
    }
  }
}
