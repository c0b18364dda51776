// SPDX-License-Identifier: Apache-2.0

/// Searches texts for any of a filter's regular expressions.
///
/// Swift's `Regex` backtracks and cannot be interrupted. This is a Thompson NFA, whose time is
/// linear in the text, with limits on its size and on the steps of all its searches together.
struct PatternMatcher {
  private enum State {
    case match
    case scalar(ScalarSet, next: Int)
    case assertion(PatternNode.Assertion, next: Int)
    case fork([Int])
  }

  /// Counts each copy that a repetition like `{3}` makes.
  private static let nodeCountMax: Int = 20_000
  private static let tooCostly = DockerRefusal(
    400, "the filter's regular expressions are too costly; give fewer or simpler ones")

  private let patterns: Set<String>
  private var states: [State] = [.match]
  private var start: Int = 0
  private var nodeCount: Int = 0
  private var stepsLeft: Int
  /// For each state, the last `round` that has reached it.
  private var visits: [Int] = []
  /// Counts the positions in all texts.
  private var round: Int = 0

  /// As in Docker, an invalid expression matches only its own text, and an empty list matches all.
  init(_ patterns: [String], stepCountMax: Int = 5_000_000) throws(DockerRefusal) {
    self.patterns = Set(patterns)
    stepsLeft = stepCountMax
    var nodes: [PatternNode] = []
    for pattern in patterns {
      do throws(PatternParser.Failure) { nodes.append(try PatternParser.parse(pattern)) } catch {
        guard case .unsupported(let advice) = error else { continue }
        throw DockerRefusal(400, "unsupported regular expression; \(advice)")
      }
    }
    start = try compile(.alternatives(nodes), next: 0)
    visits = Array(repeating: 0, count: states.count)
  }

  mutating func matches(_ text: String) throws(DockerRefusal) -> Bool {
    if patterns.isEmpty || patterns.contains(text) { return true }
    var (pending, following): ([Int], [Int]) = ([], [])
    var scalars: String.UnicodeScalarView.Iterator = text.unicodeScalars.makeIterator()
    var previous: UInt32?
    repeat {
      let current: UInt32? = scalars.next()?.value
      round += 1
      pending.append(start)
      while let index: Int = pending.popLast() {
        stepsLeft -= 1
        guard stepsLeft >= 0 else { throw Self.tooCostly }
        guard visits[index] != round else { continue }
        visits[index] = round
        switch states[index] {
        case .match: return true
        case .fork(let targets): pending += targets
        case .assertion(let assertion, let next):
          if Self.holds(assertion, between: previous, current) { pending.append(next) }
        case .scalar(let set, let next):
          stepsLeft -= set.ranges.count
          if let current, set.contains(current) { following.append(next) }
        }
      }
      swap(&pending, &following)
      previous = current
    } while previous != nil
    return false
  }

  private static func holds(
    _ assertion: PatternNode.Assertion, between previous: UInt32?, _ current: UInt32?
  ) -> Bool {
    func isWord(_ scalar: UInt32?) -> Bool { ScalarSet.word.contains(scalar ?? 0) }
    return switch assertion {
    case .start: previous == nil
    case .end: current == nil
    case .wordBoundary: isWord(previous) != isWord(current)
    case .noWordBoundary: isWord(previous) == isWord(current)
    }
  }

  /// Returns the state that matches `node` and continues at `next`.
  private mutating func compile(_ node: PatternNode, next: Int) throws(DockerRefusal) -> Int {
    nodeCount += 1
    guard nodeCount <= Self.nodeCountMax else { throw Self.tooCostly }
    var entry: Int = next
    switch node {
    case .scalar(let set): entry = add(.scalar(set, next: next))
    case .assertion(let assertion): entry = add(.assertion(assertion, next: next))
    case .sequence(let items):
      for item in items.reversed() { entry = try compile(item, next: entry) }
    case .alternatives(let branches):
      var targets: [Int] = []
      for branch in branches { targets.append(try compile(branch, next: next)) }
      entry = targets.count == 1 ? targets[0] : add(.fork(targets))
    case .repetition(let item, let least, let most):
      if let most {
        for _ in least..<most {
          let copy: Int = try compile(item, next: entry)
          entry = add(.fork([copy, next]))
        }
      } else {
        entry = add(.fork([]))
        let body: Int = try compile(item, next: entry)
        states[entry] = .fork([body, next])
      }
      for _ in 0..<least { entry = try compile(item, next: entry) }
    }
    return entry
  }

  private mutating func add(_ state: State) -> Int {
    states.append(state)
    return states.count - 1
  }
}
