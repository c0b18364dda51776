// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import HostNetwork
internal import Inet
internal import Logging
internal import Mesh
internal import Reports
internal import Routing
internal import Store

/// One of the two lists of a `PortFilter`; the words are stored.
enum FilterDirection: String, Codable, CaseIterable {
  case ingress, egress
}

extension PortFilter {
  /// Those in which it has rules.
  var directions: Set<FilterDirection> {
    Set((ingress.isEmpty ? [] : [FilterDirection.ingress]) + (egress.isEmpty ? [] : [.egress]))
  }
}

/// Keeps what was restricted closed while its rules cannot be known.
///
/// Each direction in which a container is restricted is noted twice: by a mark on the host's end of
/// its pair, which the kernel keeps as long as the attachment, and by a record in the store, behind
/// the policies and labels that it follows from. A mark without its record at the start means that
/// the store is not the one that knew them. The container is held closed in that direction until a
/// policy restricts it there again.
///
/// A mark is an alternative name of the interface, such as `weft-restricted-ingress-17`. Unlike a
/// new version of the alias, it does not keep an earlier weftd from serving the container.
struct Restrictions: Part {
  /// Marks that are removed in a second at most: some kernels wait for an RCU grace period at each.
  private static let removalsPerSecond: Int = 16
  /// Containers that the status names at most.
  private static let namedCountMax: Int = 8

  /// A container of this host.
  private struct Subject {
    /// Its hardware address, as the name of its record.
    let key: String
    /// For people.
    var address: String
    /// The host's end of its pair; nil if it has none.
    var interface: InterfaceIndex?
    var marked: Set<FilterDirection> = []
    var held: Set<FilterDirection> = []
    /// Those of its filter.
    var filtered: Set<FilterDirection> = []
    /// Why its marks are not as they should be.
    var failure: String?
  }

  private let surroundings: Surroundings
  /// Why the store cannot be written, unless the part for addresses says so.
  private let storeFailure: String?
  private var subjects: [PortIndex: Subject] = [:]
  private var ports: [MACAddress: PortIndex] = [:]
  /// What the store has, by hardware address.
  private var stored: [String: [FilterDirection]]
  /// Whether all that a predecessor left has been told.
  private var isComplete: Bool = false

  init(_ options: ControlPlane.Options, saved: SavedCluster, _ surroundings: Surroundings) {
    self.surroundings = surroundings
    storeFailure = options.allocation == nil ? saved.failure : nil
    stored = saved.restrictions
  }

  // MARK: Events

  mutating func hear(_ event: Event, at now: MeshInstant, _ outbox: inout Outbox) {
    switch event {
    case .occupant(let port, let occupant): note(occupant?.identity, at: port, &outbox)
    case .attached(let report): readMarks(of: report)
    case .configured where !isComplete: complete(&outbox)
    case .filters(let filters):
      for port in subjects.keys {
        subjects[port]?.filtered = filters[port]?.directions ?? []
        mark(port, mayRemove: false, &outbox)
      }
    case .rulesKnown(let known):
      for (port, directions) in known {
        subjects[port]?.held.subtract(directions)
        mark(port, mayRemove: false, &outbox)
      }
      outbox.tell(.held(held))
    case .second:
      let due = subjects.filter {
        $1.interface != nil && $1.held.isEmpty && $1.marked != $1.filtered
      }
      for port in due.keys.sorted(by: { $0.number < $1.number }).prefix(Self.removalsPerSecond) {
        mark(port, mayRemove: true, &outbox)
      }
    default: break
    }
  }

  private var held: [PortIndex: Set<FilterDirection>] {
    subjects.compactMapValues { $0.held.isEmpty ? nil : $0.held }
  }

  private mutating func note(
    _ identity: IsolationRules.Identity?, at port: PortIndex, _ outbox: inout Outbox
  ) {
    guard let identity else {
      guard let gone = subjects.removeValue(forKey: port) else { return }
      ports = ports.filter { $0.value != port }
      store([], as: gone.key, &outbox)
      if !gone.held.isEmpty { outbox.tell(.held(held)) }
      return
    }
    let address = identity.addresses.first?.address.description ?? "\(identity.mac)"
    subjects[port, default: Subject(key: "\(identity.mac)", address: address)].address = address
    ports[identity.mac] = port
  }

  private mutating func readMarks(of report: AttachmentReport) {
    guard let port = ports[report.mac], var subject = subjects[port], subject.interface == nil
    else { return }
    do {
      guard let link = try surroundings.host.link(named: report.hostInterface) else { return }
      subject.interface = link.index
      subject.marked = Set(
        FilterDirection.allCases.filter { link.otherNames.contains(Self.name($0, of: link.index)) })
      subject.failure = nil
    } catch {
      subject.failure = error.description
    }
    subjects[port] = subject
  }

  /// Holds what is marked and not in the store, and forgets those that ended meanwhile.
  private mutating func complete(_ outbox: inout Outbox) {
    isComplete = true
    for (port, subject) in subjects {
      subjects[port]?.held = subject.marked.subtracting(stored[subject.key] ?? [])
    }
    let present = Set(subjects.values.map(\.key))
    for key in stored.keys where !present.contains(key) { store([], as: key, &outbox) }
    guard let problem = heldProblem else { return }
    surroundings.logger.warning("policies", metadata: ["problem": "\(problem)"])
    outbox.tell(.held(held))
  }

  // MARK: Marks and records

  /// Names are unique on a host, hence the interface's number.
  private static func name(_ direction: FilterDirection, of index: InterfaceIndex) -> String {
    "weft-restricted-\(direction.rawValue)-\(index.rawValue)"
  }

  /// Has the marks of a container follow its filter, and its record the marks.
  ///
  /// Those of one that is held stay as they are, so that they still fit the store that it had.
  private mutating func mark(_ port: PortIndex, mayRemove: Bool, _ outbox: inout Outbox) {
    guard var subject = subjects[port], subject.held.isEmpty, let index = subject.interface
    else { return }
    let wanted = mayRemove ? subject.filtered : subject.filtered.union(subject.marked)
    do throws(HostNetworkError) {
      for direction in wanted.symmetricDifference(subject.marked) {
        try surroundings.host.setOtherName(
          Self.name(direction, of: index), isGiven: wanted.contains(direction), of: index)
        subject.marked.formSymmetricDifference([direction])
      }
      subject.failure = nil
    } catch {
      subject.failure = error.description
    }
    subjects[port] = subject
    store(FilterDirection.allCases.filter(subject.marked.contains), as: subject.key, &outbox)
  }

  private mutating func store(
    _ directions: [FilterDirection], as key: String, _ outbox: inout Outbox
  ) {
    let value: [FilterDirection]? = directions.isEmpty ? nil : directions
    guard stored[key] != value else { return }
    stored[key] = value
    outbox.tell(.note([StoreChange(.restriction, key, value)]))
  }
}

// MARK: - Reports

extension Restrictions {
  /// What is wrong, and what to do.
  var problems: [String] {
    let failed = subjects.values.filter { $0.failure != nil }.min { $0.key < $1.key }
    let unmarked = failed.map {
      "the container \($0.address) would be open if the store were lost, as its interface cannot be"
        + " marked: \($0.failure ?? "")"
    }
    return [storeFailure.map { "nothing is kept: \($0)" }, heldProblem, unmarked].compactMap(\.self)
  }

  private var heldProblem: String? {
    let all = subjects.values.filter { !$0.held.isEmpty }.map(\.address).sorted()
    guard !all.isEmpty else { return nil }
    let named = all.prefix(Self.namedCountMax).joined(separator: ", ")
    let rest = all.count > Self.namedCountMax ? " and \(all.count - Self.namedCountMax) more" : ""
    return "containers that policies restricted stay closed, as the store does not have their rules"
      + " and labels: \(named)\(rest); restart weftd with the store that it had, or give them their"
      + " labels and policies again, or detach them and attach them anew"
  }
}
