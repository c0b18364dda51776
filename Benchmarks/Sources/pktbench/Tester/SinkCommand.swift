// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import CLaboratory
import Foundation
import Inet
import Workloads

/// `pktbench sink`: the other end of `send`.
struct SinkCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "sink", abstract: "Count the frames received on a port.",
    discussion: ReceivingOptions.help)

  @OptionGroup var options: ReceivingOptions

  func run() throws { try options.receive(as: "sink", isReflecting: false) }
}

/// `pktbench reflect`: a sink that sends frames back.
struct ReflectCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "reflect", abstract: "Count the frames received on a port and send them back.",
    discussion: """
      Swaps the addresses and ports of pktbench traffic, and of any IPv4 UDP datagram sent to its \
      MAC address. \(ReceivingOptions.help)
      """)

  @OptionGroup var options: ReceivingOptions

  func run() throws { try options.receive(as: "reflect", isReflecting: true) }
}

/// The options and implementation shared by `sink` and `reflect`.
struct ReceivingOptions: ParsableArguments {
  static let help: String = """
    Answers ARP for its address, serves one `pktbench send` at a time, and prints the frame \
    accounting of each run. Other traffic appears only in the port counters. Ctrl-C exits with 0, \
    unless a run was void.

    \(TesterPortOptions.help)

    \(ExitStatus.help)
    """

  /// The sender's idle timeout in seconds.
  private static let silence: Double = 4
  /// The number of most recent runs kept in the result file.
  private static let keptCount: Int = 10_000

  @OptionGroup(title: "Port") var port: TesterPortOptions

  @Option(help: ArgumentHelp("Stop after this many seconds.", valueName: "seconds"))
  var seconds: Double?

  @Flag(help: "Exit after the first run.")
  var once: Bool = false

  @Option(
    help: ArgumentHelp(
      "Write the results to this file as JSON on exit; - is standard output.",
      valueName: "file"))
  var json: String?

  @Flag(help: "Do not print progress to standard error.")
  var quiet: Bool = false

  func validate() throws {
    guard let seconds, !(0.001...1e7).contains(seconds) else { return }
    throw ValidationError("--seconds: out of range; accepted: from 0.001 to 10000000")
  }

  fileprivate func receive(as name: String, isReflecting: Bool) throws {
    let runner = ScenarioRunner(
      name: name, needsRoot: true, output: ReportOutput(json: json, html: nil), isQuiet: quiet)
    try runner.perform { run in
      let taken = try TesterPort(port, usual: TesterPort.defaultReceiver, in: run)
      taken.tester.setReflecting(isReflecting)
      // Scripts wait for this line, so print it even with --quiet.
      ScenarioRunner.logError("ready on \(taken.title)")
      var (runs, voidCount): ([RunFrameCounts], Int) = ([], 0)
      let outcome: Result<Void, any Error> = Result {
        try serve(taken, in: run) { account in
          if json != "-" {
            FileHandle.standardOutput.write(Data((account.text(verb: "from") + "\n").utf8))
          }
          if runs.count == Self.keptCount { runs.removeFirst() }
          runs.append(account)
          voidCount += account.void == nil ? 0 : 1
        }
      }
      try TesterReport(taken, runs: runs).write(json: json)
      try outcome.get()
      guard voidCount == 0 else { throw ScenarioError(.failed, "void runs: \(voidCount)") }
    }
  }

  private func serve(
    _ port: TesterPort, in run: ScenarioRun, _ emit: (RunFrameCounts) -> Void
  ) throws {
    let end: UInt64 = seconds.map { Stopwatch.now + UInt64($0 * 1e9) } ?? .max
    var (shown, received): (UInt64, UInt64) = (Stopwatch.now, 0)
    while true {
      port.tester.listen(seconds: 0.1)
      let (state, now): (tester_state, UInt64) = (try port.read(), Stopwatch.now)
      let isOver: Bool = now >= end || run.interruption.isRequested
      let isSilent: Bool = Double(now) - Double(state.last_heard) > Self.silence * 1e9
      if state.phase == TESTER_CLOSED || (state.phase != TESTER_WAITING && (isOver || isSilent)) {
        emit(Self.account(of: state, isOver: isOver))
        port.tester.awaitRun()
        if once { return }
      }
      if isOver { return }
      guard now - shown >= 1_000_000_000 else { continue }
      let rate: Double = Double(state.port_received - received) * 1e9 / Double(now - shown)
      if rate >= 10 { run.report("\(state.port_received) frames, \(figure(rate)) a second") }
      (shown, received) = (now, state.port_received)
    }
  }

  private static func account(of state: tester_state, isOver: Bool) -> RunFrameCounts {
    var account = RunFrameCounts(
      peer: "\(IPv4Address(bits: state.other.address))", frames: state.tally.frames,
      bytes: state.tally.bytes, seconds: Double(state.tally.nanoseconds) / 1e9)
    if state.phase == TESTER_RUNNING {
      account.void =
        (isOver ? "this end has left" : "the sender fell silent") + " before the run was over"
    } else {
      account.forth = .init(sent: state.sent, unsent: state.unsent, state.tally)
      account.checkSums()
    }
    return account
  }
}
