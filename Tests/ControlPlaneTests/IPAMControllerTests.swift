// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import ControlPlaneTestSupport
import HostAPI
import IPAM
import IPAMAPI
import Inet
import Mesh
import Store
import Testing

@testable import Components
@testable import ControlPlane
@testable import IPAMComponents

/// Tests address allocation on a single host.
@Suite struct IPAMControllerTests {
  private struct Engine: IdleEngine {}

  private let clock = FakeClock()
  private let path = "/run/netns/c1"

  private func options(
    start: RingBootstrap = .consensus(peerCount: 1)
  ) throws -> ControlPlaneOptions {
    var mesh = Configuration.Mesh(nickname: "h")
    mesh.name = PeerName(bits: 0x0200_0000_000A)
    var options = ControlPlaneOptions.plain
    options.mesh = mesh
    let range = try #require(IPv4Prefix("10.32.0.0/12"))
    options.allocation = .init(settings: .init(range: range, start: start))
    return options
  }

  private func dispatcher(_ options: ControlPlaneOptions) throws -> Dispatcher {
    try Dispatcher(options, Dependencies(engine: Engine(), clock: clock))
  }

  private func report(
    _ addresses: String..., interface: String = "vethwe1"
  ) throws
    -> AttachmentReport
  {
    AttachmentReport(
      hostInterface: interface, interface: "ethwe", netns: path,
      mac: MACAddress(bits: 0x0200_0000_0001), addresses: addresses.compactMap { IPv4Prefix($0) },
      state: .attached)
  }

  /// Completes all pending writes.
  private func settle(_ dispatcher: Dispatcher) {
    while case let effects = dispatcher.takeEffects(), !effects.isEmpty {
      for case .save(_, isAwaited: true) in effects {
        dispatcher.run { dispatcher.addresses?.saveFinished(problem: nil, at: clock.now, &$0) }
      }
    }
  }

  @discardableResult
  private func place(
    _ wanted: AddressArgument = .defaultSubnet, for holder: String, timeout: Duration? = nil,
    isLenient: Bool = false, _ dispatcher: Dispatcher
  ) -> AddressOrder {
    let order = AddressOrder(
      wanted, for: Owner(holder), client: .request, timeout: timeout, isLenient: isLenient)
    dispatcher.run { dispatcher.place(order, &$0) }
    return order
  }

  private func answer(to order: AddressOrder) -> String? {
    do { return try order.result?.get().address.description } catch { return "\(error)" }
  }

  private func obtain(
    _ wanted: AddressArgument = .defaultSubnet, for holder: String, _ dispatcher: Dispatcher
  ) throws -> String? {
    let order: AddressOrder = place(wanted, for: holder, dispatcher)
    settle(dispatcher)
    return answer(to: order)
  }

  @Test func addressOfAServiceIsKeptByWhoeverMightGiveItOut() throws {
    let dispatcher = try dispatcher(try options())
    #expect(try obtain(for: "one", dispatcher) == "10.32.0.1/12")
    dispatcher.pass(.serviceAddressesChanged(["web": IPv4Prefix("10.32.0.2/12")]))
    #expect(try obtain(for: "two", dispatcher) == "10.32.0.3/12")
    dispatcher.pass(.serviceAddressesChanged(["web": nil]))
    #expect(dispatcher.addresses?.holders.map(\.holder) == ["one", "two"])
    #expect(try obtain(for: "three", dispatcher) == "10.32.0.4/12", "clients may remember .2")
  }

  /// Runs a container in a /29, and returns the last byte of its address.
  private func runOnce(
    _ name: String, isKept: Bool = false, _ dispatcher: Dispatcher
  ) throws -> UInt32 {
    let holder = "/run/netns/\(dispatcher.roundCount)"
    dispatcher.addresses?.expect(ContainerStartRequest(owner: holder, container: nil, name: name))
    let text = try obtain(
      .subnet(try #require(IPv4Prefix("10.40.0.0/29"))), for: holder, dispatcher)
    let prefix = try #require(IPv4Prefix(text ?? ""))
    let own = ContainerAddress(id: name, name: name, prefix: prefix, recognition: .mark)
    try dispatcher.withAddresses {
      $0.assign(isKept ? [own] : [], to: name, areAll: true, at: $1, &$2)
    }
    dispatcher.release(nil, of: Owner(holder))
    settle(dispatcher)
    return prefix.address.bits & 0xFF
  }

  @Test func aFreedAddressIsGivenLastExceptToItsContainer() throws {
    let dispatcher = try dispatcher(try options())
    #expect(
      try "abacdefgh".map { try runOnce("\($0)", dispatcher) } == [1, 2, 1, 3, 4, 5, 6, 2, 1])
  }

  @Test func aStoppedContainerLosesItsAddressOnlyInAFullSubnet() throws {
    let dispatcher = try dispatcher(try options())
    for name in "abcde" { _ = try runOnce("\(name)", isKept: true, dispatcher) }
    #expect(try "xyz".map { try runOnce("\($0)", isKept: $0 == "z", dispatcher) } == [6, 6, 6])
    #expect(try runOnce("new", dispatcher) == 1)
    #expect(dispatcher.run { dispatcher.addresses?.takeDisplaced(at: clock.now, &$0) } == ["a"])
  }

  @Test func theStoredHistoryOfTheFirstVersionIsRead() throws {
    var stored = StoredState()
    stored.records[RecordKey(kind: "address history", name: "10.40.0.5")] = """
      {"prefix":"10.40.0.5/24","holder":"docker 02:42:00:00:00:01","name":"web","sequence":7,
      "isMarked":true,"container":{"id":"0123456789ab","name":"web","prefix":"10.40.0.5/24",
      "recognition":"mark","service":"web","hostnames":["web.weave.local."]}}
      """
    let entries = try AddressHistory(stored, from: "weft.db").entries.values
    #expect(entries.map(\.rank) == [ReuseRank(isReserved: true, sequence: 1 << 63 | 7)])
    #expect(entries.first?.container?.service == "web" && entries.first?.name == "web")
  }
  @Test func nobodySeesAnAddressBeforeItIsWrittenDown() throws {
    let dispatcher = try dispatcher(try options())
    let order = place(for: path, dispatcher)
    #expect(order.result == nil, "it is not durable")
    dispatcher.run { dispatcher.addresses?.saveFinished(problem: nil, at: clock.now, &$0) }
    #expect(answer(to: order) == "10.32.0.1/12")
  }

  @Test func nobodyHearsOfAVersionBeforeItIsWrittenDown() throws {
    let dispatcher = try dispatcher(try options())
    for holder in ["one", "other"] { _ = try obtain(for: holder, dispatcher) }
    let now = MeshInstant(nanoseconds: 1)
    func says(upon input: (IPAMController, inout EventOutbox) -> Void) throws -> Bool {
      var outbox = EventOutbox()
      input(try #require(dispatcher.addresses), &outbox)
      while let lastEmitted = outbox.next() {
        if case .peers(.sendGossip) = lastEmitted { return true }
      }
      return false
    }
    #expect(
      try !says { $0.handle(.stateWanted(RingGossip.channel, by: .everybody), at: now, &$1) })
    #expect(try says { $0.saveFinished(problem: nil, at: now, &$1) })
  }

  @Test func containerThatEndedKeepsItsAddressForAWhile() throws {
    let dispatcher = try dispatcher(try options())
    #expect(try obtain(for: path, dispatcher) == "10.32.0.1/12")
    dispatcher.pass(.attached(try report("10.32.0.1/12")))
    dispatcher.pass(.detached(try report("10.32.0.1/12"), isWanted: false))
    #expect(try obtain(for: "other", dispatcher) == "10.32.0.2/12")
    #expect(try obtain(for: path, dispatcher) == "10.32.0.1/12", "it has come back")
    dispatcher.pass(.attached(try report("10.32.0.1/12")))
    dispatcher.pass(.detached(try report("10.32.0.1/12"), isWanted: false))
    clock.advance(by: .seconds(31))
    dispatcher.pass(.second)
    #expect(try obtain(for: "third", dispatcher) == "10.32.0.1/12")
  }

  @Test func detachFreesAtOnce() throws {
    let dispatcher = try dispatcher(try options())
    _ = try obtain(for: path, dispatcher)
    dispatcher.pass(.attached(try report("10.32.0.1/12")))
    dispatcher.pass(.detached(try report("10.32.0.1/12"), isWanted: true))
    #expect(try obtain(for: "other", dispatcher) == "10.32.0.1/12")
  }

  @Test func typedAddressesAreClaimedOnceTheRangeIsDivided() throws {
    let dispatcher = try dispatcher(try options())
    dispatcher.pass(.attached(try report("10.32.0.1/12")))
    #expect(dispatcher.allocationReport()?.phase == .idle, "typing one divides nothing")
    #expect(try obtain(for: "other", dispatcher) == "10.32.0.2/12")
    #expect(dispatcher.addresses?.addresses(of: Owner(path)).map(\.description) == ["10.32.0.1/12"])
    dispatcher.pass(.attached(try report()))
    #expect(dispatcher.addresses?.addresses(of: Owner(path)) == [], "somebody took it off")
  }

  @Test func typedAddressOfAContainerThatHasGoneIsTheNextOnes() throws {
    let dispatcher = try dispatcher(try options())
    _ = try obtain(for: "anybody", dispatcher)
    dispatcher.pass(.attached(try report("10.32.0.5/12")))
    dispatcher.pass(.detached(try report("10.32.0.5/12"), isWanted: false))
    let typed = try #require(IPv4Prefix("10.32.0.5/12"))
    #expect(try obtain(.address(typed), for: "/proc/7/ns/net", dispatcher) == "10.32.0.5/12")
  }

  @Test func whatTheHostItselfWasGivenIsGivenToNobodyElse() throws {
    let dispatcher = try dispatcher(try options())
    dispatcher.pass(.hostAddresses([try #require(IPv4Prefix("10.32.0.1/12"))]))
    #expect(try obtain(for: path, dispatcher) == "10.32.0.2/12")
  }

  @Test func claimThatWaitsEndsWithItsContainer() throws {
    let dispatcher = try dispatcher(try options(start: .consensus(peerCount: 3)))
    place(for: "somebody", dispatcher)
    dispatcher.pass(.attached(try report("10.32.0.5/12")))
    #expect(dispatcher.allocationReport()?.waiting.count == 2)
    dispatcher.pass(.detached(try report("10.32.0.5/12"), isWanted: true))
    #expect(dispatcher.allocationReport()?.waiting.map(\.holder) == ["somebody"])
  }

  @Test func addressesComeInTheOrderOfTheArguments() throws {
    let (typed, found) = (try prefixes("1.0.0.1/8", "1.0.0.2/8"), try prefixes("2.0.0.1/8"))
    let arguments = try ["net:2.0.0.0/8", "1.0.0.1/8", "net:2.0.0.0/8", "ip:1.0.0.2/8"].map {
      try #require(AddressArgument($0))
    }
    #expect(AddressListValidator.arranged(typed, found, as: arguments) == found + typed)
    #expect(AddressListValidator.arranged([], found, as: []) == found)
  }

  private func prefixes(_ texts: String...) throws -> [IPv4Prefix] {
    try texts.map { try #require(IPv4Prefix($0)) }
  }

  @Test func secondInterfaceHasAddressesOfItsOwn() throws {
    #expect(AddressOwnerReport.attachment(netns: path, interface: "ethwe") == path)
    #expect(AddressOwnerReport.attachment(netns: path, interface: "eth1") == "\(path) eth1")
  }

  @Test func requestThatIsGivenUpLeavesNothing() throws {
    let dispatcher = try dispatcher(try options())
    let order = place(for: path, dispatcher)
    dispatcher.withdraw(order)
    settle(dispatcher)
    #expect(answer(to: order)?.contains("still being stored") == true)
    #expect(dispatcher.addresses?.holders == [])
  }

  @Test func whoWaitsIsToldWhatFor() throws {
    let dispatcher = try dispatcher(try options(start: .consensus(peerCount: 3)))
    let order = place(for: path, timeout: .seconds(2), dispatcher)
    settle(dispatcher)
    #expect(order.result == nil)
    #expect(dispatcher.allocationReport()?.waiting.map(\.holder) == [path])
    clock.advance(by: .seconds(2))
    #expect(dispatcher.deadline.map { $0 <= clock.now } == true)
    dispatcher.pass(.due)
    #expect(answer(to: order)?.contains("1 of 2") == true)
  }

  @Test func onlyALenientOrderGetsAFixedAddressWithoutARing() throws {
    let dispatcher = try dispatcher(try options(start: .consensus(peerCount: 3)))
    let wanted = try #require(AddressArgument("10.32.0.5/12"))
    #expect(answer(to: place(wanted, for: "one", isLenient: true, dispatcher)) == "10.32.0.5/12")
    #expect(place(wanted, for: "two", dispatcher).result == nil)
  }

  @Test func waitingRequestsLeaveRoomForTheReconcilers() throws {
    let dispatcher = try dispatcher(try options(start: .consensus(peerCount: 3)))
    for number in 0..<200 { place(for: "h\(number)", dispatcher) }
    #expect(answer(to: place(for: "last", dispatcher))?.contains("200 other requests") == true)
    let order = AddressOrder(.defaultSubnet, for: .host, client: .reconciler, timeout: nil)
    dispatcher.run { dispatcher.place(order, &$0) }
    #expect(order.result == nil)
  }

  @Test func withoutAMeshTheMessageSaysWhatToAdd() throws {
    let dispatcher = try dispatcher(.plain)
    #expect(answer(to: place(for: path, dispatcher))?.contains("[mesh]") == true)
  }

  @Test func savedRowsAreReadForEver() throws {
    // The store's version 1 format is released and must not change.
    let dispatcher = try dispatcher(try options())
    place(for: path, dispatcher)
    var rows: [String: String] = [:]
    for effect in dispatcher.takeEffects() {
      guard case .save(let changes, _) = effect else { continue }
      for case .ring(let key, let row?) in changes {
        rows[key] = String(decoding: row, as: UTF8.self)
      }
    }
    // The vote contains a random number.
    rows["vote"] = nil
    #expect(rows == Self.storedRows)
    var state = StoredState()
    state.ring = Self.storedRows.mapValues { Array($0.utf8) }
    #expect(try SavedAllocatorState(state, from: "f").rows.count == Self.storedRows.count)
    state.ring["entry 10.32.0.0"] = Array("{}".utf8)
    #expect(throws: StoreError.self) { try SavedAllocatorState(state, from: "f") }
  }

  private static let storedRows = [
    "ring": #"{"ring":{"owner":"02:00:00:00:00:0a","seeds":["02:00:00:00:00:0a"],"#
      + #""universe":{"end":170917888,"start":169869312}}}"#,
    "entry 10.32.0.0": #"{"entry":{"_0":{"free":1048575,"peer":"02:00:00:00:00:0a","#
      + #""token":169869312,"version":1}}}"#,
  ]
}
