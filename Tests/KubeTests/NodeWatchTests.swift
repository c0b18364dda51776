// SPDX-License-Identifier: Apache-2.0

import Inet
import Testing

@testable import weft_kube

/// A fake Kubernetes API server that streams canned responses in small chunks.
private final class Script {
  private final class Answer: HTTPTransfer {
    let status: Int
    var rest: ArraySlice<UInt8>

    init(_ status: Int, _ text: String) { (self.status, rest) = (status, Array(text.utf8)[...]) }

    func next(waiting: Bool) -> ResponseChunk {
      let bytes = Array(rest.prefix(rest.count > 10_000 ? 1 << 20 : 7))
      rest = rest.dropFirst(bytes.count)
      return ResponseChunk(status: status, bytes: bytes, isLast: rest.isEmpty)
    }
  }

  private(set) var paths: [String] = []
  private(set) var nodes: [String: ClusterNode]?

  /// Runs a watcher until it has consumed all responses and sent one more request.
  init(_ answers: [(Int, String)]) {
    var watch = ResourceWatcher<ClusterNode>(
      KubernetesClient { request in
        let answer = answers.dropFirst(self.paths.count).first ?? (500, "")
        self.paths.append(request.path)
        return Answer(answer.0, answer.1)
      })
    var now = ContinuousClock.now
    while paths.count <= answers.count {
      now += Backoff.pauseMax
      watch.advance(at: now)
    }
    nodes = watch.objects
  }
}

private func page(_ name: String, next: String = "") -> (Int, String) {
  let items = #"[{"metadata":{"name":"\#(name)"}}]"#
  return (200, #"{"metadata":{"resourceVersion":"1","continue":"\#(next)"},"items":\#(items)}"#)
}

private func event(_ type: String, _ name: String, _ version: Int, _ more: String = "") -> String {
  let metadata = #"{"name":"\#(name)","resourceVersion":"\#(version)"}"#
  return #"{"type":"\#(type)","object":{"metadata":\#(metadata)\#(more)}}\#n"#
}

@Suite struct NodeWatchTests {
  @Test func pagesAreOneList() {
    let script = Script([page("a", next: "x&y"), page("b")])
    #expect(script.nodes?.keys.sorted() == ["a", "b"])
    #expect(script.paths[1].hasSuffix("&continue=x%26y"))
  }

  @Test func halfAListIsNoList() {
    #expect(Script([page("a", next: "x"), (410, "")]).nodes == nil)
    #expect(Script([(200, "{}")]).nodes == nil)
  }

  @Test func watchGoesOnAfterItsLastWholeEvent() {
    let events = event("ADDED", "b", 2) + event("DELETED", "a", 3) + event("BOOKMARK", "", 4)
    let script = Script([page("a"), (200, events + event("ADDED", "c", 5).dropLast(9)), (503, "")])
    #expect(script.nodes?.keys.sorted() == ["b"])
    #expect(script.paths.suffix(2).allSatisfy { $0.hasSuffix("&resourceVersion=4") })
  }

  @Test(arguments: [
    (410, ""), (504, ""), (200, "nonsense\n"), (200, #"{"type":"ERROR","object":{"code":410}}\#n"#),
  ])
  func watchThatCannotGoOnListsAnew(_ status: Int, _ text: String) {
    #expect(Script([page("a"), (status, text), page("b")]).nodes?.keys.sorted() == ["b"])
  }

  @Test func answerThatIsTooLongIsNotTaken() {
    let blanks = String(repeating: " ", count: KubernetesClient.responseLengthMax)
    #expect(Script([(200, page("a").1 + blanks)]).nodes == nil)
  }

  @Test func internalAddressOfIPv4IsPreferred() {
    let status = """
      ,"status":{"addresses":[{"type":"ExternalIP","address":"192.0.2.9"},\
      {"type":"InternalIP","address":"2001:db8::1"},{"type":"InternalIP","address":"192.0.2.1"}]}
      """
    let script = Script([page("a"), (200, event("MODIFIED", "a", 2, status))])
    #expect(script.nodes?["a"]?.address == UnderlayAddress("192.0.2.1"))
  }

  @Test(arguments: [
    ResponseChunk(status: 429, bytes: [], isLast: true, retryAfter: .seconds(90)),
    ResponseChunk(
      status: 503, bytes: Array(#"{"details":{"retryAfterSeconds":90}}"#.utf8), isLast: true),
    ResponseChunk(
      status: 200,
      bytes: Array(
        #"{"type":"ERROR","object":{"code":429,"details":{"retryAfterSeconds":90}}}\#n"#.utf8),
      isLast: false),
  ])
  func serverIsNotAskedBeforeItWantsTo(_ refusal: ResponseChunk) {
    final class Answer: HTTPTransfer {
      let piece: ResponseChunk
      init(_ piece: ResponseChunk) { self.piece = piece }
      func next(waiting: Bool) -> ResponseChunk { piece }
    }
    let list = ResponseChunk(status: 200, bytes: Array(page("a").1.utf8), isLast: true)
    var (now, asked) = (ContinuousClock.now + .seconds(3600), [ContinuousClock.Instant]())
    var watch = ResourceWatcher<ClusterNode>(
      KubernetesClient { request in
        guard request.path.contains("watch=true") else { return Answer(list) }
        asked.append(now)
        return Answer(refusal)
      })
    while asked.count < 2 {
      now += .seconds(1)
      watch.advance(at: now)
    }
    #expect(.seconds(90)...(.seconds(93)) ~= asked[1] - asked[0])
  }

  @Test func pausesGrowToALimit() {
    var backoff = Backoff()
    let pauses = (0..<100).map { _ in backoff.next() }
    #expect(pauses[0] <= .seconds(1) && pauses[99] >= Backoff.pauseMax / 2)
    #expect(pauses.allSatisfy { $0 <= Backoff.pauseMax })
  }
}
