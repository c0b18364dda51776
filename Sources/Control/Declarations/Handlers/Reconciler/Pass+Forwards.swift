// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import HostComponents
internal import Inet
internal import Replication
internal import ServiceAPI
internal import ServiceComponents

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
    _ = try host.requireFirewall()
    if intent.exists { return try bind(request.name, to: request.target) }
    let known: PortForwardRequest? = host.cluster.portForwards.request(called: request.name)
    if known == nil || intent.isCommand { try host.cluster.portForwards.check(request) }
    if intent.isCommand { try host.cluster.admit(request.claims(on: host.options.peerName)) }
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
    guard var service = host.cluster.portForwards.request(called: name) else {
      throw .noService(name)
    }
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
    guard host.hostAddresses.addresses.isEmpty else { return }
    // One order serves all forwards, and `[[expose]]` makes it needless.
    guard !awaitsHostAddress else { throw .pending("an address of this host") }
    awaitsHostAddress = true
    try takeHostAddresses([], isPinned: false, for: intent)
  }

  func setImport(_ wanted: ImportRequest, for intent: Intent) throws(ControlPlaneError) {
    _ = try host.requireFirewall()
    _ = try host.requireAddresses()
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
      new = try host.cluster.imports.record(for: request)
      new?.isDeclared = intent.isCommand ? nil : true
    }
    if intent.isCommand, let new {
      try host.cluster.admit([new.claim])
    } else if host.cluster.portForwards.request(called: request.name) != nil {
      forwards.updateValue(nil, forKey: request.name)
      saveProgress()
      commitForwards()
    }
    record(intent)
    if let new { try host.write(.import, [new.recordName: ReplicatedRecord.body(new)]) }
  }

  func endImport(called name: String) throws(ControlPlaneError) {
    guard let record: ImportRecord = ownImports[name] else { return }
    try host.write(.import, [record.recordName: ""])
    ownImports[name] = nil
  }

  func commitForwards() {
    guard !forwards.isEmpty else { return }
    let unnamed = forwards.filter { name, new in
      new?.direction != .import
        && host.cluster.portForwards.request(called: name)?.direction == .import
    }
    set(unnamed.keys.map { .ofHost($0) }, exist: false)
    host.run { host.cluster.portForwards.set(forwards, &$0) }
    (forwards, areImportsUnnamed) = ([:], true)
  }
}
