// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Config
internal import Inet
internal import Replication
internal import ServiceAPI

// Exports and imports. A command is refused if another owner has its name or port. A file replaces
// this host's export or import of that name, and leaves other conflicts to precedence.
extension Pass {
  func setForward(_ wanted: PortForwardRequest, for intent: Intent) throws(ControlPlaneError) {
    var request: PortForwardRequest = wanted
    // An export keeps the name of its target, and follows the changes in DNS.
    if request.direction == .import {
      request.target.host = "\(try ledger.address(ofTarget: request.target.host, for: intent))"
    } else if intent.isCommand, IPv4Address(request.target.host) == nil {
      try host.checkNames([request.target.host])
    }
    try host.checkFirewall()
    if intent.exists { return try bind(request.name, to: request.target) }
    let known: PortForwardRequest? = host.forwards.request(called: request.name)
    if intent.isCommand { try host.check(request) }
    if known == nil { try host.forwards.check(request) }
    if request.scope == nil, known != request || intent.isCommand {
      try host.checkUnbound(request.ports, isUDP: request.transport == .udp)
    }
    // A command that fails leaves nothing, and a file's port is ready for the address.
    if intent.isCommand { try takeAnyHostAddress(for: intent) }
    if known != request || intent.isCommand { forwards[request.name] = request }
    guard !intent.isCommand else { return }
    try endImport(called: request.name)
    record(intent)
    try requireHostAddresses()
    try takeAnyHostAddress(for: intent)
  }

  /// Changes only the target, since the service may have been replaced during the lookup.
  private func bind(_ name: String, to target: PortForwardDestination) throws(ControlPlaneError) {
    guard var service = host.forwards.request(called: name) else { throw .noService(name) }
    guard max(service.ports.count, target.ports.count) == 1 || service.ports == target.ports else {
      throw .request(
        RequestValidationError(
          "a range cannot be remapped", field: "target",
          accepted: "\(target.host):\(service.target.ports)"))
    }
    service.target = target
    forwards[name] = service
  }

  private func takeAnyHostAddress(for intent: Intent) throws(ControlPlaneError) {
    guard host.ownAddresses.isEmpty else { return }
    // One order serves all forwards, and `[[expose]]` makes it needless.
    guard !awaitsHostAddress else { throw .pending("an address of this host") }
    awaitsHostAddress = true
    try takeHostAddresses([], isPinned: false, for: intent)
  }

  func setImport(_ wanted: ImportRequest, for intent: Intent) throws(ControlPlaneError) {
    try host.checkFirewall()
    guard host.allocator != nil else { throw .noAllocation(host.allocationBlocker) }
    try host.checkNames([wanted.name])
    let target: IPv4Address = try ledger.address(ofTarget: wanted.host, for: intent)
    var request: ImportRequest = wanted
    request.host = "\(target)"
    let known: ImportRecord? = ownImports[request.name]
    var new: ImportRecord?
    if known?.request != request || known?.isDeclared != true || intent.isCommand {
      guard !host.allocationRanges.contains(where: { $0.contains(target) }) else {
        throw .request(ImportRequest.invalid("target", "\(target) is an address of the overlay"))
      }
      if !intent.isCommand { try requireCluster() }
      new = try host.importRecord(for: request)
      new?.isDeclared = intent.isCommand ? nil : true
    }
    if intent.isCommand, let new {
      try host.check(new)
    } else if host.forwards.request(called: request.name) != nil {
      forwards.updateValue(nil, forKey: request.name)
      saveProgress()
      commitForwards()
    }
    record(intent)
    if let new { try write(.import, [new.recordName: ReplicatedRecord.body(new)]) }
  }

  func endImport(called name: String) throws(ControlPlaneError) {
    guard let record: ImportRecord = ownImports[name] else { return }
    try write(.import, [record.recordName: ""])
    ownImports[name] = nil
  }

  func commitForwards() {
    guard !forwards.isEmpty else { return }
    let unnamed = forwards.filter { name, new in
      new?.direction != .import && host.forwards.request(called: name)?.direction == .import
    }
    set(unnamed.keys.map { .ofHost($0) }, exist: false)
    host.run { host.forwards.set(forwards, &$0) }
    (forwards, areImportsUnnamed) = ([:], true)
  }
}
