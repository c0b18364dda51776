// SPDX-License-Identifier: Apache-2.0

import DockerClient
import Glibc
import Testing

@testable import DockerProxy

@Suite struct ProxyServerTests {
  @Test func startingDockerIsAdvisedOnlyIfNothingListens() {
    let codes = [ENOENT, ECONNREFUSED, EAGAIN, EMFILE, ENAMETOOLONG, EACCES, EPERM]
    let advised = codes.filter {
      ProxyServer.connectionError(code: $0, path: "/run/docker.sock").message
        .hasSuffix("start Docker")
    }
    #expect(advised == [ENOENT, ECONNREFUSED])
  }
}
