// SPDX-License-Identifier: Apache-2.0
//
// The frames of the load program, and whether what arrives is right. They are made here, byte by
// byte, so that the code under test is not its own judge.
//
//     sender    02:00:00:00:00:01  10.32.0.1  UDP port 1024 + flow
//     receiver  02:00:00:00:00:02  10.32.0.2  UDP port 9
//     switch    02:00:00:00:01:01  192.0.2.1  VXLAN at port 4789, network 42
//     far host  02:00:00:00:01:02  192.0.2.2

#pragma once

#include "load.h"

enum { LOAD_FIRST_PORT = 1024, LOAD_FLOWS_MAX = 60000, LOAD_INNER_MAX = 1500 };

/// What the switch does: hand on, put into VXLAN, take out of VXLAN, put into VXLAN in ESP, put
/// into VXLAN over IPv6, between 2001:db8::1 and 2001:db8::2.
enum load_way { LOAD_PLAIN, LOAD_ENCAP, LOAD_DECAP, LOAD_SEAL, LOAD_ENCAP_IPV6 };

/// A frame of flow 0.
struct load_frame {
  _Alignas(64) uint8_t bytes[LOAD_BUFFER];
  uint32_t length;
  /// Bytes of outer headers: 0, 50 or 70.
  uint32_t outer;
  /// Where the port of the flow is.
  uint32_t port;
};

struct load_traffic {
  /// What is sent, what has to arrive in the end, and the receiver's answer.
  struct load_frame sent, expected, answer;
  enum load_way way;
  uint32_t flows;
  /// Bytes of a frame as it leaves the switch.
  uint32_t leaving;
};

/// Makes the frames for an inner frame of `size` bytes.
void load_make_traffic(struct load_traffic*, enum load_way, uint32_t size, uint32_t flows);

/// The flow of a frame that is as expected in all bytes but those that a switch may choose; or -1.
int load_flow_of(const struct load_traffic*, const uint8_t* frame, uint32_t length);

/// Makes a copy of `model` one of another flow.
static inline void load_set_flow(const struct load_frame* model, uint8_t* copy, uint32_t flow) {
  uint8_t port[2] = {(uint8_t)((LOAD_FIRST_PORT + flow) >> 8), (uint8_t)(LOAD_FIRST_PORT + flow)};
  __builtin_memcpy(copy + model->port, port, 2);
  // As RFC 7348 recommends, the outer source port follows the flow.
  if (model->outer)
    __builtin_memcpy(copy + model->outer - 16, port, 2);
}
