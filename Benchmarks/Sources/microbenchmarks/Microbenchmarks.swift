// SPDX-License-Identifier: Apache-2.0

// Microbenchmarks of the individual parts of the data plane.
//
// A `Workload` is an operation and its state; a `Benchmark` adds a name and the item count per run.
// `Meter` measures either time or, under callgrind (see `Benchmarks/check`), instructions. Each
// …Benchmarks file covers one module. `Scene` and `Fabric` are the data plane's fixtures.

internal import CCounting
internal import Glibc

@main
enum Microbenchmarks {
  static var all: [Benchmark] {
    WireBenchmarks.all + TablesBenchmarks.all + ForwardingBenchmarks.all + RoutingBenchmarks.all
      + StageBenchmarks.all + WorkerBenchmarks.all + StreamBenchmarks.all
  }

  static let usage = """
    usage: microbenchmarks list | count [PREFIX...] | time [PREFIX...]
      list    prints the names of all benchmarks
      count   runs them for callgrind to count; Benchmarks/check starts it so
      time    prints nanoseconds and millions a second for an item of each

    """

  static func main() {
    let arguments = CommandLine.arguments.dropFirst()
    let prefixes = arguments.dropFirst()
    let chosen = all.filter { benchmark in
      prefixes.isEmpty || prefixes.contains { benchmark.name.hasPrefix($0) }
    }
    switch arguments.first {
    case "list": for benchmark in all { print(benchmark.name) }
    case "count" where ccounting_is_counting(): run(chosen, .instructions)
    case "time": run(chosen, .time)
    default:
      print(usage, terminator: "")
      exit(2)
    }
  }

  private static func run(_ chosen: [Benchmark], _ quantity: Meter.Quantity) {
    guard !chosen.isEmpty else {
      print("no benchmark has such a name; the command list prints them all")
      exit(2)
    }
    for benchmark in chosen {
      do {
        print(benchmark.name, try benchmark.measure(Meter(quantity, name: benchmark.name)))
      } catch {
        print("\(benchmark.name) failed: \(error)")
        exit(1)
      }
    }
  }
}
