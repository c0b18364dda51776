// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials

/// A Kubernetes resource type that can be listed and watched.
protocol WatchableResource: Decodable, Equatable {
  /// The collection's API paths, tried in order on status 404.
  static var paths: [String] { get }
  /// The maximum number of cached objects.
  static var countMax: Int { get }
  /// The page size of list requests.
  static var pageLength: Int { get }
  /// Unique among objects of this type.
  var key: String { get }
}

extension WatchableResource {
  /// Kubernetes supports 150,000 pods.
  static var countMax: Int { 200_000 }
  static var pageLength: Int { 100 }
  static var tooMany: KubeError {
    KubeError("\(paths[0]) has more than \(countMax) objects: delete those that are not needed")
  }
}

/// Keeps a cache of one resource type up to date using list and watch.
struct ResourceWatcher<Object: WatchableResource> {
  /// A watch event.
  private enum Event: Decodable {
    /// An `ADDED` or `MODIFIED` event, with the object's resource version.
    case present(Object, version: String)
    case deleted(Object, version: String)
    case bookmark(version: String)
    case refused(APIErrorStatus)

    private enum Key: CodingKey { case type, object, metadata, resourceVersion }

    init(from decoder: any Decoder) throws {
      let event = try decoder.container(keyedBy: Key.self)
      let type = try event.decode(String.self, forKey: .type)
      guard type != "ERROR" else {
        self = .refused(try event.decode(APIErrorStatus.self, forKey: .object))
        return
      }
      let version = try event.nestedContainer(keyedBy: Key.self, forKey: .object)
        .nestedContainer(keyedBy: Key.self, forKey: .metadata)
        .decode(String.self, forKey: .resourceVersion)
      let object = { try event.decode(Object.self, forKey: .object) }
      switch type {
      case "ADDED", "MODIFIED": self = .present(try object(), version: version)
      case "DELETED": self = .deleted(try object(), version: version)
      default: self = .bookmark(version: version)
      }
    }
  }

  /// A watch that lasts this long resets the backoff.
  private static var healthyTime: Duration { .seconds(30) }

  /// The objects by key; nil before the first list. Retained while the server is unreachable.
  private(set) var objects: [String: Object]?
  /// Whether the server has accepted a watch that is still open.
  private(set) var isWatching: Bool = false
  /// The watch request that is open or being opened; nil between requests.
  private(set) var transfer: (any HTTPTransfer)?

  private let server: KubernetesClient
  /// The previous values of objects changed since `takeChanges`; nil for new objects.
  private var changes: [String: Object?] = [:]
  /// The current index into `Object.paths`.
  private var pathIndex: Int = 0
  /// The resource version to watch from; nil if a list is needed.
  private var version: String?
  /// A partially received event.
  private var line: [UInt8] = []
  private var backoff = Backoff()
  /// When the current request started, or the earliest time for the next.
  private var start: ContinuousClock.Instant?

  init(_ server: KubernetesClient) { self.server = server }

  /// Processes pending events, blocking only for a list. Returns whether more may be ready.
  @discardableResult
  mutating func advance(at now: ContinuousClock.Instant) -> Bool {
    if let start, now < start { return false }
    var failure: KubeError?
    do throws(KubeError) {
      guard let transfer else {
        try begin(at: now)
        return true
      }
      let piece = try transfer.next(waiting: false)
      if ![0, 200].contains(piece.status) { _ = try transfer.body(from: piece) }
      isWatching = piece.status == 200
      try take(piece.bytes)
      guard piece.isLast else { return !piece.bytes.isEmpty }
    } catch {
      failure = error
      // 410: our version has expired. 504: it is ahead of the server, as after a restore.
      if error.status == 410 || error.status == 504 { version = nil }
      if error.status == 404 { (version, pathIndex) = (nil, (pathIndex + 1) % Object.paths.count) }
      let isUsual = error.status == 410 || error.status == 404 && pathIndex > 0
      if !isUsual { Log.warning("\(Object.paths[pathIndex]): \(error)") }
    }
    let wasLong: Bool = start.map { now - $0 >= Self.healthyTime } ?? false
    if wasLong { backoff = Backoff() }
    // Start the backoff now, because a failed list may have taken a long time.
    let pause: Duration = wasLong && failure == nil ? .zero : backoff.next(after: failure)
    (transfer, line, start, isWatching) = (nil, [], max(now, .now) + pause, false)
    return pause == .zero
  }

  /// Returns the previous values of the objects changed since the last call; nil for new objects.
  mutating func takeChanges() -> [String: Object?] {
    defer { changes = [:] }
    return changes
  }

  private mutating func set(_ object: Object?, for key: String) {
    let old: Object? = objects?[key]
    // Most events change only fields that are not decoded.
    guard old != object else { return }
    if changes[key] == nil { changes.updateValue(old, forKey: key) }
    objects?[key] = object
  }

  private mutating func begin(at now: ContinuousClock.Instant) throws(KubeError) {
    start = now
    if let version {
      transfer = try server.watch(Object.paths[pathIndex], after: version)
    } else {
      let list = try server.list(Object.self, at: Object.paths[pathIndex])
      (objects, version) = (objects ?? [:], list.version)
      for key in objects?.keys.filter({ list.objects[$0] == nil }) ?? [] { set(nil, for: key) }
      for (key, object) in list.objects { set(object, for: key) }
    }
  }

  private mutating func take(_ bytes: [UInt8]) throws(KubeError) {
    do throws(KubeError) {
      var rest = bytes[...]
      while let end = rest.firstIndex(of: UInt8(ascii: "\n")) {
        line += rest[..<end]
        if !line.isEmpty { try apply(KubernetesClient.decode(Event.self, Data(line))) }
        (line, rest) = ([], rest[(end + 1)...])
      }
      line += rest
      guard line.count <= KubernetesClient.responseLengthMax else { throw KubernetesClient.tooLong }
      guard objects?.count ?? 0 <= Object.countMax else { throw Object.tooMany }
    } catch {
      // Relist, because resuming would repeat the error, unless the server is just throttling.
      if error.status != 429 { version = nil }
      throw error
    }
  }

  private mutating func apply(_ event: Event) throws(KubeError) {
    switch event {
    case .present(let object, let next):
      set(object, for: object.key)
      version = next
    case .deleted(let object, let next):
      set(nil, for: object.key)
      version = next
    case .bookmark(let next): version = next
    case .refused(let refusal):
      throw KubeError(refusal: refusal.code ?? 500, refusal.message, retryAfter: refusal.retryAfter)
    }
  }
}
