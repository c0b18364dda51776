// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// Runs weftd against libipsec-mb versions other than the one it was built with.
  ///
  /// A preloaded shim reports a different version, lengthens expanded keys, and corrupts the tag if
  /// the extra key bytes have been overwritten.
  @Suite struct CipherLibraryTests {
    private static let mock: String = """
      #define _GNU_SOURCE
      #include <dlfcn.h>
      #include <intel-ipsec-mb.h>
      #include <string.h>
      static aes_gcm_pre_t expand;
      static aes_gcm_enc_dec_t seal;
      static void expand_more(const void* key, struct gcm_key_data* place) {
        expand(key, place);
        memset((char*)place + sizeof *place, 0x5a, MORE);
      }
      static void seal_if_whole(const struct gcm_key_data* key, struct gcm_context_data* context,
          uint8_t* out, const uint8_t* in, uint64_t length, const uint8_t* nonce,
          const uint8_t* associated, uint64_t count, uint8_t* tag, uint64_t tag_length) {
        seal(key, context, out, in, length, nonce, associated, count, tag, tag_length);
        for (int index = 0; index < MORE; index++)
          if (((const uint8_t*)(key + 1))[index] != 0x5a) memset(tag, 0, tag_length);
      }
      void init_mb_mgr_auto(IMB_MGR* manager, IMB_ARCH* kind) {
        ((void (*)(IMB_MGR*, IMB_ARCH*))dlsym(RTLD_NEXT, "init_mb_mgr_auto"))(manager, kind);
        expand = manager->gcm256_pre, seal = manager->gcm256_enc;
        manager->gcm256_pre = expand_more, manager->gcm256_enc = seal_if_whole;
      }
      unsigned imb_get_version(void) { return VERSION; }
      """

    @Test(
      .timeLimit(.minutes(5)),
      arguments: [
        // The keys of 1.4 and 1.5 are 256 bytes longer than those of 1.3.
        ("0x10500", 256, ""), ("0x10501", 4096, "libipsec-mb 1.5.1 is not used"),
        ("0x10600", 0, "libipsec-mb 1.6.0 is not used"),
      ])
    func encryptedFramesPassWithAnyLibrary(version: String, more: Int, problem: String) throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let a = try bed.addHost(
          1, password: "a long word that both hosts know", mesh: "library_ciphers = true\n")
        let b = try bed.addHost(2, peers: [1], password: "a long word that both hosts know")
        let source = try a.writeConfig(Self.mock, name: "mock.c")
        try run("clang -shared -fPIC -DVERSION=\(version) -DMORE=\(more) -o \(source).so \(source)")
        let weftd = try a.namespace.start([
          "env", "LD_PRELOAD=\(source).so", try Programs.weftd, "--config", a.configFile,
        ])
        defer { weftd.stop() }
        try weftd.expect("notice ready ")
        try b.start()
        try a.waitUntilConnected(2)
        let (near, far) = (try bed.attach(1, to: a), try bed.attach(2, to: b))
        try near.pingEventually(far)
        try near.ping(far, count: 10)
        #expect(try !b.statusText().contains("notAuthentic"))
        let status = try a.statusText()
        #expect(problem.isEmpty ? !status.contains("libipsec-mb") : status.contains(problem))
        #expect(try a.order("status connections").contains("aes256gcm") == problem.isEmpty)
      }
    }
  }
}
