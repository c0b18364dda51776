// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Config
internal import DNSAPI
internal import DNSComponents
internal import HostComponents
internal import IPAMAPI
internal import IPAMComponents
internal import Inet
internal import Mesh
internal import Replication
internal import ServiceAPI
internal import ServiceComponents

// `[[export]]` and `[[import]]`.
extension Dispatcher {
  private static let lookupRetrySeconds: Int = 5
  /// Each lookup takes a thread.
  private static let lookupCountMax: Int = 16

  func forward(_ one: Declaration, _ batch: inout DeclarationBatch) throws(ControlPlaneError) {
    do throws(ControlPlaneError) {
      _ = try requireFirewall()
      if case .forward(let request) = one.content { try setForward(request, &batch) }
      if case .import(let request) = one.content { try setImport(request, &batch) }
    } catch {
      // The former version must not keep open what the files no longer name.
      if !error.isWait, let last = declarations.applied[one.subject], last.content != one.content {
        try endForward(last.content, &batch)
      }
      throw error
    }
  }

  private func setForward(
    _ declared: PortForwardRequest, _ batch: inout DeclarationBatch
  ) throws(ControlPlaneError) {
    var request: PortForwardRequest = declared
    if request.direction == .import {
      request.target.host = "\(try address(ofTarget: request.target.host))"
    }
    let known: PortForwardRequest? = cluster.portForwards.request(called: request.name)
    if known != request {
      if known == nil { try cluster.portForwards.check(request) }
      if request.scope == nil { try checkUnbound(request.ports, isUDP: request.transport == .udp) }
      batch.forwards[request.name] = request
    }
    try endImport(called: request.name)
    record(.forward(declared), &batch)
    try requireHostAddresses()
    guard hostAddresses.addresses.isEmpty else { return }
    // One order serves all forwards, and `[[expose]]` makes it needless.
    guard !batch.errors.contains(where: { $0.key.kind == "expose" && $0.value.isWait }),
      !batch.hasAskedForHostAddress
    else {
      throw .pending("an address of this host")
    }
    batch.hasAskedForHostAddress = true
    let subnet: AddressArgument = try argument(for: .given(.defaultSubnet), batch)
    _ = try takeHostAddress(
      subnet, for: DeclarationSubject(.forward(declared)), isPinned: false, &batch)
  }

  private func setImport(
    _ declared: ImportRequest, _ batch: inout DeclarationBatch
  ) throws(ControlPlaneError) {
    _ = try requireAddresses()
    try checkNames([declared.name])
    let target: IPv4Address = try address(ofTarget: declared.host)
    var request: ImportRequest = declared
    request.host = "\(target)"
    let known: ImportRecord? = ownImport(called: request.name)
    var new: ImportRecord?
    if known?.request != request || known?.isDeclared != true {
      try checkExternal(target)
      try requireCluster()
      new = try cluster.imports.record(for: request)
      new?.isDeclared = true
    }
    if cluster.portForwards.request(called: request.name) != nil {
      batch.forwards.updateValue(nil, forKey: request.name)
      saveProgress(&batch)
      commitForwards(&batch)
    }
    record(.import(declared), &batch)
    if let new { try write(.import, [new.recordName: ReplicatedRecord.body(new)]) }
  }

  /// The imports of former files that peers have brought back, because the store had lost them.
  var undeclaredImports: [ImportRecord] {
    cluster.replicator.currentView.imports.records.filter {
      $0.isDeclared == true && $0.host == options.peerName
        && declarations.bySubject[DeclarationSubject(.import($0.request))] == nil
    }
  }

  func endForward(
    _ content: Declaration.Content, _ batch: inout DeclarationBatch
  ) throws(ControlPlaneError) {
    if case .import(let request) = content { try endImport(called: request.name) }
    // Without a firewall, the request is in the store all the same.
    if case .forward(let request) = content,
      firewall == nil || cluster.portForwards.request(called: request.name) != nil
    {
      batch.forwards.updateValue(nil, forKey: request.name)
    }
  }

  private func ownImport(called name: String) -> ImportRecord? {
    cluster.replicator.currentView.imports.records.first {
      $0.request.name == name && $0.host == options.peerName
    }
  }

  private func endImport(called name: String) throws(ControlPlaneError) {
    if let record: ImportRecord = ownImport(called: name) {
      try write(.import, [record.recordName: ""])
    }
  }

  func commitForwards(_ batch: inout DeclarationBatch) {
    guard !batch.forwards.isEmpty else { return }
    run { outbox in
      for (name, new) in batch.forwards
      where new?.direction != .import
        && cluster.portForwards.request(called: name)?.direction == .import
      {
        _ = try? names?.remove(
          DNSRecordRequest(hostname: name, container: AddressOwnerReport.host), &outbox)
      }
      cluster.portForwards.set(batch.forwards, &outbox)
    }
    batch.forwards = [:]
    declarations.areImportsNamed = false
  }

  // MARK: Names of targets

  private func address(ofTarget host: String) throws(ControlPlaneError) -> IPv4Address {
    if let address = IPv4Address(host) { return address }
    var earlier: ControlPlaneError?
    switch declarations.lookups[host] {
    case .found(let address): return address
    case .pending(let error): throw error ?? .pending("the address of \(host)")
    case .failed(let error, let retryAt):
      guard retryAt <= declarations.seconds else { throw error }
      earlier = error
    case nil: break
    }
    if declarations.lookupCount < Self.lookupCountMax {
      declarations.lookupCount += 1
      declarations.lookups[host] = .pending(earlier: earlier)
      run { $0.perform(.lookUpTarget(host)) }
    }
    throw earlier ?? .pending("the address of \(host)")
  }

  func finishLookup(of host: String, _ result: Result<IPv4Address, ControlPlaneError>) {
    declarations.lookupCount -= 1
    switch result {
    case .success(let address): declarations.lookups[host] = .found(address)
    case .failure(let error):
      declarations.lookups[host] = .failed(
        error, retryAt: declarations.seconds + Self.lookupRetrySeconds)
    }
    declarations.schedule(from: dependencies.clock())
  }
}
