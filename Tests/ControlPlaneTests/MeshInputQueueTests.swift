// SPDX-License-Identifier: Apache-2.0

import Mesh
import Testing

@testable import ControlPlane

@Suite struct MeshInputQueueTests {
  @Test func backlogIsScheduledOnceAndTakenInOrder() {
    let queue = MeshInputQueue()
    let numbers = Array(0...MeshInputQueue.batchLengthMax)
    #expect(numbers.filter { queue.append(.underlayMTU($0)) } == [0])
    let batches = [queue.takeBatch(), queue.takeBatch()]
    #expect(batches.map(\.hasMore) == [true, false])
    var taken: [Int] = []
    for case .underlayMTU(let number) in batches.flatMap(\.inputs) { taken.append(number) }
    #expect(taken == numbers)
    #expect(queue.append(.deadline))
  }
}
