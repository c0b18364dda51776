// SPDX-License-Identifier: Apache-2.0

import APICore
import HostAPI
import Testing

@Suite struct VhostRequestTests {
  private func request(_ socket: String?, _ options: String? = nil) -> AttachRequest {
    var request = AttachRequest()
    request.vhost = socket
    request.vhostOptions = options
    return request
  }

  @Test func aGuestIsKnownByItsSocket() throws {
    let valid = try request("/run/vm.sock", "client=1,tso=0").validated()
    #expect(valid.namespace == .path("/run/vm.sock") && !valid.hasNamespace)
    #expect(valid.dpdk?.description == "net_vhost,iface=/run/vm.sock,client=1,tso=0")
    var detach = DetachRequest()
    detach.vhost = "/run/vm.sock"
    #expect(try detach.validated().namespace == valid.namespace)
  }

  @Test(
    arguments: [
      ("vm.sock", nil, "vhost"), ("/a,client=1", nil, "vhost"), ("/dpdk/net_vhost0", nil, "vhost"),
      (nil, "client=1", "vhost"), ("/a", "client=2", "vhost_options"),
      ("/a", "iface=/b", "vhost_options"), ("/a", "linear-buffer=1", "vhost_options"),
    ] as [(String?, String?, String)])
  func aMistakeNamesItsField(_ socket: String?, _ options: String?, _ field: String) {
    let error = #expect(throws: RequestValidationError.self) {
      try request(socket, options).validated()
    }
    #expect(error?.field == field)
  }

  @Test(arguments: [
    ("server=1", "unknown option 'server': weftd is the server unless you give client=1"),
    ("gso=1", "unknown option 'gso': the options are client, tso,"),
  ])
  func anUnknownOptionIsToldWhatToGive(_ options: String, _ words: String) {
    let error = #expect(throws: RequestValidationError.self) {
      try request("/a", options).validated()
    }
    #expect(error?.message.contains(words) == true)
  }

  @Test func aGuestHasNoNamespace() {
    var attach = request("/run/vm.sock")
    attach.pid = 1
    #expect(throws: RequestValidationError.self) { try attach.validated() }
    var detach = DetachRequest(pid: 1)
    detach.vhost = "/run/vm.sock"
    #expect(throws: RequestValidationError.self) { try detach.validated() }
  }
}
