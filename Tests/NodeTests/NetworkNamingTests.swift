// SPDX-License-Identifier: Apache-2.0

import APICore
import Testing

@testable import DockerPlugin

@Suite struct NetworkNamingTests {
  private func network(
    _ name: String, project: String? = nil
  ) -> ContainerWatcher.NetworkDescription {
    .init(
      Id: "1", Internal: false, Name: name,
      Labels: project.map { ["com.docker.compose.project": $0] })
  }

  @Test func theAdviceNamesTheNetworkAndItsPlaceholderIsRefused() throws {
    #expect(NetworkNaming.advice.contains("--ipam-opt name=NETWORK_NAME"))
    #expect(NetworkNaming.advice.contains("{external: true, name: NETWORK_NAME}"))
    #expect(throws: (any Error).self) { try NetworkNaming.check("NETWORK_NAME") }
    try NetworkNaming.check("shop_default")
  }

  @Test func aProjectInTheDefaultSubnetIsReportedUnlessItNamesItsNetwork() {
    var wiki = network("wiki_default", project: "wiki")
    let problems: [Problem] = NetworkNaming.problems(inDefaultSubnet: [wiki])
    #expect(problems.map(\.code) == [.networkUnnamed])
    #expect("\(problems)".contains("(here: wiki_default)"))
    wiki.IPAM = .object(["Options": .object(["name": .text("wiki")])])
    #expect(NetworkNaming.problems(inDefaultSubnet: [wiki]).isEmpty)
  }

  @Test func networksThatWereCreatedByHandAreReportedFromTheSecondOn() {
    #expect(NetworkNaming.problems(inDefaultSubnet: [network("shop")]).isEmpty)
    let problems = NetworkNaming.problems(inDefaultSubnet: [network("shop"), network("blog")])
    #expect("\(problems)".contains("(here: blog, shop)"))
  }
}
