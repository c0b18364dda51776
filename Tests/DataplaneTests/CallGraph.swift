// SPDX-License-Identifier: Apache-2.0

/// A call graph extracted from objdump's disassembly.
///
/// Edges are `call` instructions and jumps into other functions (tail calls). Indirect jumps are
/// assumed to be `switch` tables.
struct CallGraph {
  /// A call that is forbidden in the worker loop.
  struct Finding: Equatable, CustomStringConvertible {
    let caller: String
    /// The called symbol, or the instruction text of an indirect call.
    let callee: String

    var description: String { "\(caller) calls \(callee)" }
  }

  /// Visited functions, in discovery order.
  private(set) var reached: [String] = []
  /// Calls to external functions that are not on the allowlist.
  private(set) var findings: [Finding] = []

  /// Walks from `root` through every function that satisfies `isOurs`.
  ///
  /// `allowed` lists the permitted external callees. `disassembly` returns a function's
  /// instructions, one per line.
  init(
    from root: String, isOurs: (String) -> Bool, allowed: Set<String>,
    disassembly: (String) throws -> String
  ) rethrows {
    reached = [root]
    var next = 0
    while next < reached.count {
      let caller = reached[next]
      next += 1
      for callee in CallGraph.callees(of: caller, in: try disassembly(caller)) {
        if isOurs(callee) {
          if !reached.contains(callee) { reached.append(callee) }
        } else if !allowed.contains(callee) {
          findings.append(Finding(caller: caller, callee: callee))
        }
      }
    }
  }

  /// Returns the callees of `function`, excluding itself. An indirect call is returned as its
  /// instruction text.
  static func callees(of function: String, in text: String) -> [String] {
    var callees: [String] = []
    for line in text.split(separator: "\n") {
      let fields = line.split(separator: "\t", maxSplits: 1)
      guard fields.count == 2, line.first == " " else { continue }
      let instruction = fields[1].drop { $0 == " " }
      let isCall = instruction.hasPrefix("call")
      guard isCall || instruction.hasPrefix("j") else { continue }
      if let target = target(of: instruction) {
        if target != function && !callees.contains(target) { callees.append(target) }
      } else if isCall {
        callees.append(String(instruction))
      }
    }
    return callees
  }

  /// The symbol in angle brackets at the end, without offset and without `@plt`.
  private static func target(of instruction: Substring) -> String? {
    guard instruction.last == ">", let start = instruction.lastIndex(of: "<") else { return nil }
    let name = instruction[instruction.index(after: start)...].dropLast()
    return String(name.prefix { $0 != "+" && $0 != "@" })
  }
}
