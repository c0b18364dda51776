// SPDX-License-Identifier: Apache-2.0
//
// The protocol between two testers: UDP over IPv4, without IP options or a UDP checksum. Payload
// integers are little-endian.
//
//     common header    magic (2) │ kind (1) │ run ID (3)
//     test frame       … │ sequence number (6) │ scheduled time (6) │ pattern
//     control message  … │ words (8 each)
//
//     sender                          receiver
//     BEGIN flows, is captured   ─►
//                                ◄─   READY is reflecting; or BUSY
//     test frames                ─►
//     END sent, dropped          ─►
//                                ◄─   REPORT counters
//     CLOSE sent, dropped        ─►
//
// The sender retransmits until it gets a reply, and repeats BEGIN every second as a keepalive.
// Replayed captures have no sequence numbers, so every frame from the sender's MAC address to the
// receiver's then counts as a test frame.

#pragma once

#include "include/claboratory_tester.h"

#include <string.h>

enum wire_kind { WIRE_LOAD = 0, WIRE_READY = TESTER_CLOSE + 1, WIRE_BUSY, WIRE_REPORT };

/// Field offsets in a frame.
enum {
  WIRE_SOURCE_MAC = 6,
  WIRE_TYPE = 12,
  WIRE_IP = 14,
  WIRE_SOURCE = 26,
  WIRE_DESTINATION = 30,
  WIRE_UDP = 34,
  WIRE_MARK = 42,
  WIRE_KIND = 44,
  WIRE_RUN = 45,
  WIRE_WORDS = 48,
  WIRE_SEQUENCE = 48,
  WIRE_DUE = 54,
  WIRE_PATTERN = 60,
};

enum {
  /// The magic number. Change it whenever the protocol changes.
  WIRE_MARK_VALUE = 0xB7E1,
  WIRE_WORD_COUNT = sizeof(struct tester_tally) / 8,
  WIRE_MESSAGE_LENGTH = WIRE_WORDS + 8 * WIRE_WORD_COUNT,
  /// Flows vary the source port and, once those are exhausted, the destination port.
  WIRE_FIRST_SOURCE_PORT = 1024,
  WIRE_SOURCE_PORTS = 64000,
  WIRE_FIRST_PORT = 50000,
};

#define WIRE_48_BITS ((1ULL << 48) - 1)

static inline uint64_t wire_big(const uint8_t* bytes, unsigned length) {
  uint64_t value = 0;
  memcpy(&value, bytes, length);
  return __builtin_bswap64(value) >> (64 - 8 * length);
}

static inline void wire_set_big(uint8_t* bytes, unsigned length, uint64_t value) {
  value = __builtin_bswap64(value << (64 - 8 * length));
  memcpy(bytes, &value, length);
}

_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "numbers are copied as they are");

static inline uint64_t wire_little(const uint8_t* bytes, unsigned length) {
  uint64_t value = 0;
  memcpy(&value, bytes, length);
  return value;
}

static inline void wire_set_little(uint8_t* bytes, unsigned length, uint64_t value) {
  memcpy(bytes, &value, length);
}

/// Whether a frame (of at least 42 bytes) is unfragmented IPv4 UDP without options.
static inline bool wire_is_udp(const uint8_t* frame) {
  return wire_big(frame + WIRE_TYPE, 3) == 0x080045 && frame[WIRE_IP + 9] == 17 &&
         (wire_big(frame + WIRE_IP + 6, 2) & 0x3FFF) == 0;
}

static inline bool wire_is_marked(const uint8_t* frame, uint32_t length) {
  return length >= TESTER_LENGTH_MIN && wire_is_udp(frame) &&
         wire_big(frame + WIRE_MARK, 2) == WIRE_MARK_VALUE;
}

static inline void wire_set_macs(uint8_t* frame, uint64_t from, uint64_t to) {
  wire_set_big(frame, 6, to);
  wire_set_big(frame + WIRE_SOURCE_MAC, 6, from);
}

static inline void wire_set_flow(uint8_t* frame, uint32_t flow) {
  wire_set_big(frame + WIRE_UDP, 2, WIRE_FIRST_SOURCE_PORT + flow % WIRE_SOURCE_PORTS);
  wire_set_big(frame + WIRE_UDP + 2, 2, WIRE_FIRST_PORT + flow / WIRE_SOURCE_PORTS);
}

/// Writes the Ethernet, IPv4 and UDP headers and the magic number.
static inline void wire_write_headers(uint8_t* frame, uint32_t length, struct tester_station from,
                                      struct tester_station to) {
  memset(frame, 0, WIRE_MARK);
  wire_set_macs(frame, from.mac, to.mac);
  wire_set_big(frame + WIRE_TYPE, 3, 0x080045);
  wire_set_big(frame + WIRE_IP + 2, 2, length - WIRE_IP);
  // DF, TTL 64, UDP.
  wire_set_big(frame + WIRE_IP + 6, 4, 0x40004011);
  wire_set_big(frame + WIRE_SOURCE, 4, from.address);
  wire_set_big(frame + WIRE_DESTINATION, 4, to.address);
  uint64_t sum = 0;
  for (unsigned place = WIRE_IP; place < WIRE_UDP; place += 2)
    sum += wire_big(frame + place, 2);
  sum = (sum & 0xFFFF) + (sum >> 16);
  wire_set_big(frame + WIRE_IP + 10, 2, ~(sum + (sum >> 16)) & 0xFFFF);
  wire_set_flow(frame, 0);
  wire_set_big(frame + WIRE_UDP + 4, 2, length - WIRE_UDP);
  wire_set_big(frame + WIRE_MARK, 2, WIRE_MARK_VALUE);
}

static inline void wire_swap(uint8_t* first, unsigned length) {
  uint64_t value = wire_little(first, length);
  memcpy(first, first + length, length);
  wire_set_little(first + length, length, value);
}

/// Swaps source and destination addresses and ports, preserving checksums. Requires 14 bytes.
static inline void wire_turn(uint8_t* frame, uint32_t length) {
  wire_swap(frame, 6);
  if (length < WIRE_MARK || !wire_is_udp(frame))
    return;
  wire_swap(frame + WIRE_SOURCE, 4);
  wire_swap(frame + WIRE_UDP, 2);
}

/// ARP for IPv4 over Ethernet (RFC 826): the EtherType and fixed header, then field offsets.
#define WIRE_ARP 0x0806000108000604ULL
enum { WIRE_ARP_OPERATION = 20, WIRE_ARP_SENDER = 22, WIRE_ARP_TARGET = 32 };
enum { WIRE_ARP_REQUEST = 1, WIRE_ARP_REPLY };

/// Writes an ARP frame of `TESTER_LENGTH_MIN` bytes. Requests are broadcast.
static inline void wire_write_arp(uint8_t* frame, unsigned operation, struct tester_station from,
                                  struct tester_station to) {
  memset(frame, 0, TESTER_LENGTH_MIN);
  wire_set_macs(frame, from.mac, operation == WIRE_ARP_REQUEST ? WIRE_48_BITS : to.mac);
  wire_set_big(frame + WIRE_TYPE, 8, WIRE_ARP);
  wire_set_big(frame + WIRE_ARP_OPERATION, 2, operation);
  wire_set_big(frame + WIRE_ARP_SENDER, 6, from.mac);
  wire_set_big(frame + WIRE_ARP_SENDER + 6, 4, from.address);
  wire_set_big(frame + WIRE_ARP_TARGET, 6, to.mac);
  wire_set_big(frame + WIRE_ARP_TARGET + 6, 4, to.address);
}
