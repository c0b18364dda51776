// SPDX-License-Identifier: Apache-2.0
//
// Builds and verifies the load generator's frames, independently of the code under test.
//
//     sender    02:00:00:00:00:01  10.32.0.1  UDP port 1024 + flow
//     receiver  02:00:00:00:00:02  10.32.0.2  UDP port 9
//     switch    02:00:00:00:01:01  192.0.2.1  VXLAN port 4789, VNI 42
//     far host  02:00:00:00:01:02  192.0.2.2

#pragma once

#include "load.h"

enum { LOAD_FIRST_PORT = 1024, LOAD_FLOWS_MAX = 60000, LOAD_INNER_MAX = 1500 };

/// The operation under test: local switching, VXLAN encapsulation or decapsulation, VXLAN in ESP,
/// VXLAN over IPv6 (2001:db8::1 to 2001:db8::2), or decryption of VXLAN in ESP.
enum load_way { LOAD_PLAIN, LOAD_ENCAP, LOAD_DECAP, LOAD_SEAL, LOAD_ENCAP_IPV6, LOAD_OPEN };

/// A frame template, set to flow 0.
struct load_frame {
  _Alignas(64) uint8_t bytes[LOAD_BUFFER];
  uint32_t length;
  /// Bytes of outer headers: 0, 50 or 70.
  uint32_t outer;
  /// The offset of the UDP port that identifies the flow.
  uint32_t port;
};

struct load_traffic {
  /// Templates for the sent frame, the expected output and the receiver's reply.
  struct load_frame sent, expected, answer;
  enum load_way way;
  uint32_t flows;
  /// The frame length on egress from the switch.
  uint32_t leaving;
  /// The frame length in ESP.
  uint32_t sealed;
};

/// Makes the frames for an inner frame of `size` bytes.
void load_make_traffic(struct load_traffic*, enum load_way, uint32_t size, uint32_t flows);

/// Verifies a frame, ignoring fields that the switch may choose. Returns its flow index, or -1.
int load_flow_of(const struct load_traffic*, const uint8_t* frame, uint32_t length);

/// Sets the flow of `copy`, a copy of `model`.
static inline void load_set_flow(const struct load_frame* model, uint8_t* copy, uint32_t flow) {
  uint8_t port[2] = {(uint8_t)((LOAD_FIRST_PORT + flow) >> 8), (uint8_t)(LOAD_FIRST_PORT + flow)};
  __builtin_memcpy(copy + model->port, port, 2);
  // As RFC 7348 recommends, the outer source port follows the flow.
  if (model->outer)
    __builtin_memcpy(copy + model->outer - 16, port, 2);
}
