// SPDX-License-Identifier: Apache-2.0

#include "load_frames.h"

#include <string.h>

enum { OUTER = 50, IPV6_OUTER = 70, HEADERS = 42, DISCARD_PORT = 9, VXLAN_PORT = 4789 };

struct end {
  uint8_t mac[6], address[4];
};

static const struct end sender = {{2, 0, 0, 0, 0, 1}, {10, 32, 0, 1}};
static const struct end receiver = {{2, 0, 0, 0, 0, 2}, {10, 32, 0, 2}};
static const struct end near_host = {{2, 0, 0, 0, 1, 1}, {192, 0, 2, 1}};
static const struct end far_host = {{2, 0, 0, 0, 1, 2}, {192, 0, 2, 2}};

void load_fill(uint8_t* buffer) {
  for (int index = 0; index < LOAD_BUFFER; index++)
    buffer[index] = (uint8_t)(index % 251);
}

static void put(uint8_t* bytes, uint32_t number) {
  bytes[0] = (uint8_t)(number >> 8);
  bytes[1] = (uint8_t)number;
}

static uint32_t get(const uint8_t* bytes) { return (uint32_t)bytes[0] << 8 | bytes[1]; }

/// Returns the RFC 1071 checksum of a frame's IPv4 header, which is 0 for a valid header.
static uint32_t checksum(const uint8_t* frame) {
  uint32_t sum = 0;
  for (int offset = 14; offset < 34; offset += 2)
    sum += get(frame + offset);
  return 0xFFFF - (sum % 0xFFFF ?: 0xFFFF);
}

/// Writes Ethernet, IPv4 and UDP headers, with a zero UDP checksum.
static void put_headers(uint8_t* frame, uint32_t length, struct end from, struct end to,
                        uint32_t source_port, uint32_t port) {
  static const uint8_t fixed[12] = {8, 0, 0x45, 0, 0, 0, 0, 0, 0x40, 0, 64, 17};
  memset(frame, 0, HEADERS);
  memcpy(frame, to.mac, 6);
  memcpy(frame + 6, from.mac, 6);
  memcpy(frame + 12, fixed, sizeof fixed);
  put(frame + 16, length - 14);
  memcpy(frame + 26, from.address, 4);
  memcpy(frame + 30, to.address, 4);
  put(frame + 24, checksum(frame));
  put(frame + 34, source_port);
  put(frame + 36, port);
  put(frame + 38, length - 34);
}

/// Encapsulates `frame` in VXLAN.
static void wrap(struct load_frame* frame, struct end from, struct end to) {
  static const uint8_t vxlan[8] = {8, 0, 0, 0, 0, 0, 42, 0};
  memmove(frame->bytes + OUTER, frame->bytes, frame->length);
  frame->length += OUTER;
  frame->port += OUTER;
  frame->outer = OUTER;
  put_headers(frame->bytes, frame->length, from, to, LOAD_FIRST_PORT, VXLAN_PORT);
  memcpy(frame->bytes + HEADERS, vxlan, sizeof vxlan);
}

/// Converts the outer header to IPv6, keeping the zero UDP checksum (RFC 6936).
static void widen(struct load_frame* frame) {
  uint8_t* bytes = frame->bytes;
  uint8_t header[42] = {0x86, 0xDD,      0x60,      0,    0,
                        0,    bytes[38], bytes[39], 17,   64,
                        0x20, 1,         0x0D,      0xB8, [25] = bytes[29],
                        0x20, 1,         0x0D,      0xB8, [41] = bytes[33]};
  memmove(bytes + 54, bytes + 34, frame->length - 34);
  memcpy(bytes + 12, header, sizeof header);
  frame->length += IPV6_OUTER - OUTER;
  frame->port += IPV6_OUTER - OUTER;
  frame->outer = IPV6_OUTER;
}

void load_make_traffic(struct load_traffic* traffic, enum load_way way, uint32_t size,
                       uint32_t flows) {
  struct load_frame inner = {.length = size, .port = 34}, answer = {.length = 64, .port = 36};
  load_fill(inner.bytes);
  // Align the payload with the pattern already in the TX buffers after the outer headers.
  if (way == LOAD_DECAP)
    memmove(inner.bytes, inner.bytes + OUTER, size);
  put_headers(inner.bytes, size, sender, receiver, LOAD_FIRST_PORT, DISCARD_PORT);
  put_headers(answer.bytes, answer.length, receiver, sender, DISCARD_PORT, LOAD_FIRST_PORT);
  *traffic = (struct load_traffic){inner, inner, answer, way, flows, size};
  if (way == LOAD_DECAP)
    wrap(&traffic->sent, far_host, near_host);
  if (way == LOAD_ENCAP || way == LOAD_ENCAP_IPV6) {
    wrap(&traffic->expected, near_host, far_host);
    wrap(&traffic->answer, far_host, near_host);
    traffic->leaving = size + OUTER;
  }
  if (way == LOAD_ENCAP_IPV6) {
    widen(&traffic->expected);
    widen(&traffic->answer);
    traffic->leaving = size + IPV6_OUTER;
  }
  // Ethernet and IPv4; SPI, sequence number and IV; UDP, VXLAN, frame and trailer, padded; tag.
  traffic->sealed = 34 + 16 + (16 + size + 2 + 3) / 4 * 4 + 16;
}

/// Verifies the outer IPv4 headers. The switch may choose TOS, ID, DF, TTL and UDP source port.
static bool has_outer_headers(const uint8_t* frame, const uint8_t* model) {
  return memcmp(frame, model, 15) == 0 && get(frame + 16) == get(model + 16) &&
         (get(frame + 20) & 0x3FFF) == 0 && frame[22] > 0 && frame[23] == model[23] &&
         checksum(frame) == 0 && memcmp(frame + 26, model + 26, 8) == 0 &&
         memcmp(frame + 36, model + 36, OUTER - 36) == 0;
}

/// Verifies the outer IPv6 headers, including the mandatory UDP checksum (RFC 8200, section 8.1).
/// The switch may choose traffic class, flow label, hop limit and UDP source port.
static bool has_ipv6_headers(const uint8_t* frame, const uint8_t* model, uint32_t length) {
  uint32_t sum = 17 + length - 54;
  for (uint32_t offset = 22; offset < length; offset++)
    sum += (uint32_t)frame[offset] << (offset & 1 ? 0 : 8);
  return memcmp(frame, model, 14) == 0 && frame[14] >> 4 == 6 &&
         memcmp(frame + 18, model + 18, 3) == 0 && frame[21] > 0 &&
         memcmp(frame + 22, model + 22, 32) == 0 && memcmp(frame + 56, model + 56, 4) == 0 &&
         get(frame + 60) != 0 && sum % 0xFFFF == 0 && memcmp(frame + 62, model + 62, 8) == 0;
}

int load_flow_of(const struct load_traffic* traffic, const uint8_t* frame, uint32_t length) {
  const struct load_frame* model = &traffic->expected;
  uint32_t outer = model->outer, rest = model->port + 2;
  if (length != model->length || (outer == OUTER && !has_outer_headers(frame, model->bytes)) ||
      (outer == IPV6_OUTER && !has_ipv6_headers(frame, model->bytes, length)) ||
      memcmp(frame + outer, model->bytes + outer, model->port - outer) != 0 ||
      memcmp(frame + rest, model->bytes + rest, length - rest) != 0)
    return -1;
  uint32_t flow = get(frame + model->port) - LOAD_FIRST_PORT;
  return flow < traffic->flows ? (int)flow : -1;
}
