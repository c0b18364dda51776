// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import Inet
import Workloads

/// A wrapper for the C traffic tester on one port; see `claboratory_tester.h`.
///
/// Proof of safety: the handle is valid from the end of `init` to `deinit` and never escapes this
/// non-`Sendable` class, so only one thread uses it at a time. Strings and arrays are borrowed for
/// one call, with their lengths, and the message buffer has the maximum size that C writes.
@safe final class TrafficTester {
  enum Driver: Equatable, Sendable {
    case xdp(interface: String, queueCount: Int)
    case dpdk(name: String, arguments: String)
    case memif(socket: String)
  }

  let description: String
  private let handle: OpaquePointer

  /// Opens the port in the calling thread's network namespace.
  init(_ driver: Driver) throws(ScenarioError) {
    var sentence: [CChar] = Array(repeating: 0, count: Int(TESTER_SENTENCE_LENGTH))
    let opened: OpaquePointer? =
      switch driver {
      case .xdp(let name, let count): unsafe tester_open_xdp(name, UInt32(count), &sentence)
      case .dpdk(let name, let arguments): unsafe tester_open_dpdk(name, arguments, &sentence)
      case .memif(let socket): unsafe tester_open_memif(socket, &sentence)
      }
    let text = String(
      decoding: sentence.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    guard let valid = unsafe opened else {
      // libweft-dpdk's messages assume that it runs in the daemon.
      throw ScenarioError(.unavailable, text.replacing("weftd", with: "pktbench"))
    }
    unsafe handle = valid
    description = text
  }

  deinit { unsafe tester_close(handle) }

  /// The device's MAC address, if DPDK reports one.
  var portMAC: MACAddress? {
    let bits: UInt64 = unsafe tester_port_mac(handle)
    return bits == 0 ? nil : MACAddress(bits: bits)
  }

  /// Returns the current state. Makes system calls.
  func read() -> tester_state { unsafe tester_read(handle) }

  func setIdentity(_ mac: MACAddress, _ address: IPv4Address) {
    unsafe tester_set_station(handle, tester_station(mac: mac.bits, address: address.bits))
  }

  func listen(seconds: Double) { unsafe tester_listen(handle, UInt64(seconds * 1e9)) }

  func aim(at mac: MACAddress?, _ address: IPv4Address) {
    unsafe tester_aim(handle, tester_station(mac: mac?.bits ?? 0, address: address.bits))
  }

  func resolve(_ nextHop: IPv4Address) { unsafe tester_resolve(handle, nextHop.bits) }

  func addDatagram(length: Int) -> Bool {
    unsafe tester_add_datagram(handle, UInt32(clamping: length))
  }

  func add(captured bytes: [UInt8]) -> Bool {
    unsafe tester_add_captured(handle, bytes, UInt32(clamping: bytes.count))
  }

  func prepare(_ order: tester_order) { unsafe tester_prepare(handle, order) }

  func sendMessage(_ message: tester_message) { unsafe tester_say(handle, message) }

  /// Sends for up to `seconds`. Returns false once the run is complete.
  func send(seconds: Double) -> Bool { unsafe tester_send(handle, UInt64(seconds * 1e9)) }

  /// Returns the round-trip times of the last run.
  func roundTrips() -> LatencyHistogram {
    var histogram = LatencyHistogram()
    for bucket in UInt32(1)... {
      let limit: UInt64 = tester_bucket_limit(bucket)
      guard limit > 0 else { break }
      let count: UInt64 = unsafe tester_bucket_count(handle, bucket)
      if count > 0 { histogram.add(Int(clamping: count), upTo: Int(clamping: limit)) }
    }
    return histogram
  }

  func setReflecting(_ isOn: Bool) { unsafe tester_set_reflecting(handle, isOn) }

  func awaitRun() { unsafe tester_await_run(handle) }
}
