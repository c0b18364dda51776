// SPDX-License-Identifier: Apache-2.0
//
// The tester's send, count and reflect logic, independent of the port driver.

#include "tester_port.h"
#include "tester_wire.h"

#include <linux/if_packet.h>
#include <sched.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
  /// The size of the duplicate detection window, in sequence numbers.
  WINDOW = 1 << 20,
  MILLISECOND = 1000 * 1000,
  /// The idle time after which a receiver with no active run sleeps between polls.
  CALM = 200 * MILLISECOND,
};

/// The round-robin list of frames to send, each prefixed with a 2-byte length.
struct load {
  uint8_t* bytes;
  size_t length, capacity, next;
};

struct tester {
  struct tester_port* port;
  struct tester_station own;
  struct tester_state state;
  bool is_sender, is_reflecting, is_captured;
  struct tester_order order;
  struct load load;
  /// The IPv4 address being resolved by ARP.
  uint32_t next_hop;
  /// The start of sending, and frame 0's scheduled time, which advances when a backlog is skipped.
  uint64_t begun, origin;
  uint64_t first_arrival, last_frame;
  struct tester_port_status at_beginning;
  /// The highest sequence number plus one, and a bitmap of the received numbers below it.
  uint64_t horizon, seen[WINDOW / 64];
  /// Per flow: the low 32 bits of the highest sequence number plus one.
  uint32_t flow_horizons[TESTER_FLOWS_MAX];
  uint64_t buckets[LOAD_BUCKETS];
  uint8_t pattern[TESTER_LENGTH_MAX];
};

void* tester_fail(char* sentence, const char* format, ...) {
  va_list arguments;
  va_start(arguments, format);
  vsnprintf(sentence, TESTER_SENTENCE_LENGTH, format, arguments);
  va_end(arguments);
  return NULL;
}

struct tester* tester_make(struct tester_port* port, char* sentence) {
  struct tester* tester = calloc(1, sizeof *tester);
  if (!tester) {
    port->close(port);
    return tester_fail(sentence, "no memory is left");
  }
  tester->port = port;
  for (unsigned place = 0; place < sizeof tester->pattern; place++)
    tester->pattern[place] = (uint8_t)(place * 7 + (place >> 8));
  return tester;
}

void tester_close(struct tester* tester) {
  tester->port->close(tester->port);
  free(tester->load.bytes);
  free(tester);
}

bool tester_admit_mac(int interface, uint64_t mac) {
  struct packet_mreq request = {
      .mr_ifindex = interface, .mr_type = PACKET_MR_UNICAST, .mr_alen = 6};
  wire_set_big(request.mr_address, 6, mac);
  // The membership lasts while this socket is open. Protocol 0 receives no frames.
  const int holder = socket(AF_PACKET, SOCK_RAW | SOCK_CLOEXEC, 0);
  return !setsockopt(holder, SOL_PACKET, PACKET_ADD_MEMBERSHIP, &request, sizeof request);
}

uint64_t tester_port_mac(const struct tester* tester) { return tester->port->mac; }

void tester_set_station(struct tester* tester, struct tester_station own) { tester->own = own; }

void tester_set_reflecting(struct tester* tester, bool is_on) { tester->is_reflecting = is_on; }

void tester_await_run(struct tester* tester) { tester->state.phase = TESTER_WAITING; }

struct tester_state tester_read(struct tester* tester) {
  struct tester_state* state = &tester->state;
  struct tester_port_status now = tester->port->status(tester->port);
  state->port_drops = now.receive_drops;
  state->tally.port_drops = now.receive_drops - tester->at_beginning.receive_drops;
  const uint64_t unsent = now.send_drops - tester->at_beginning.send_drops;
  state->unsent = tester->is_sender ? unsent : state->unsent;
  state->is_up = now.is_up;
  state->is_gone = now.is_gone;
  struct tester_state result = *state;
  result.tally.reflected -= unsent < result.tally.reflected ? unsent : result.tally.reflected;
  return result;
}

void tester_prepare(struct tester* tester, struct tester_order order) {
  struct tester_state* state = &tester->state;
  order.run &= 0xFFFFFF;
  order.flows = order.flows >= 1 && order.flows <= TESTER_FLOWS_MAX ? order.flows : 1;
  tester->order = order;
  *state = (struct tester_state){
      .port_received = state->port_received, .port_sent = state->port_sent, .other = state->other};
  tester->begun = tester->first_arrival = tester->horizon = tester->load.next = 0;
  tester->at_beginning = tester->port->status(tester->port);
  memset(tester->flow_horizons, 0, order.flows * sizeof *tester->flow_horizons);
  memset(tester->buckets, 0, sizeof tester->buckets);
}

// --- Single frames

/// Sends a control frame, or drops it if the TX ring is full; the protocol retries.
static void send_one(struct tester* tester, const uint8_t* frame, uint32_t length) {
  uint8_t* buffer;
  unsigned count = tester->port->claim(tester->port, &buffer, 1);
  if (count == 1)
    memcpy(buffer, frame, length);
  tester->state.port_sent += tester->port->send(tester->port, &length, count);
}

void tester_say(struct tester* tester, enum tester_message kind) {
  uint8_t frame[WIRE_MESSAGE_LENGTH] = {0};
  wire_write_headers(frame, sizeof frame, tester->own, tester->state.other);
  frame[WIRE_KIND] = (uint8_t)kind;
  wire_set_little(frame + WIRE_RUN, 3, tester->order.run);
  const uint64_t terms[] = {tester->order.flows, tester->is_captured | (tester->begun != 0) << 8};
  const uint64_t counts[] = {tester->state.sent, tester->state.unsent};
  memcpy(frame + WIRE_WORDS, kind == TESTER_BEGIN ? terms : counts, sizeof terms);
  send_one(tester, frame, sizeof frame);
}

static void answer(struct tester* tester, const uint8_t* question, enum wire_kind kind,
                   const void* words, size_t length) {
  uint8_t frame[WIRE_MESSAGE_LENGTH] = {0};
  memcpy(frame, question, WIRE_WORDS);
  wire_turn(frame, sizeof frame);
  wire_set_big(frame + WIRE_UDP + 6, 2, 0);
  frame[WIRE_KIND] = (uint8_t)kind;
  memcpy(frame + WIRE_WORDS, words, length);
  send_one(tester, frame, sizeof frame);
}

void tester_resolve(struct tester* tester, uint32_t next_hop) {
  uint8_t frame[TESTER_LENGTH_MIN];
  tester->next_hop = next_hop;
  wire_write_arp(frame, WIRE_ARP_REQUEST, tester->own, (struct tester_station){0, next_hop});
  send_one(tester, frame, sizeof frame);
}

static void hear_arp(struct tester* tester, const uint8_t* frame) {
  struct tester_station from = {wire_big(frame + WIRE_ARP_SENDER, 6),
                                (uint32_t)wire_big(frame + WIRE_ARP_SENDER + 6, 4)};
  if (tester->is_sender && tester->state.other.mac == 0 && from.address == tester->next_hop)
    tester->state.other.mac = from.mac;
  if (wire_big(frame + WIRE_ARP_OPERATION, 2) != WIRE_ARP_REQUEST)
    return;
  uint8_t reply[TESTER_LENGTH_MIN];
  wire_write_arp(reply, WIRE_ARP_REPLY, tester->own, from);
  send_one(tester, reply, sizeof reply);
}

// --- Messages

static void hear_as_sender(struct tester* tester, const uint8_t* frame) {
  struct tester_state* state = &tester->state;
  switch (frame[WIRE_KIND]) {
  case TESTER_BEGIN:
    state->peer = TESTER_LOOP;
    break;
  case WIRE_READY:
    state->peer = frame[WIRE_WORDS] ? TESTER_REFLECTOR : TESTER_SINK;
    break;
  case WIRE_BUSY:
    state->peer = state->peer == TESTER_NOBODY ? TESTER_BUSY : state->peer;
    break;
  case WIRE_REPORT:
    memcpy(&state->reported, frame + WIRE_WORDS, sizeof state->reported);
    state->report_count++;
    break;
  }
}

static void hear_as_receiver(struct tester* tester, const uint8_t* frame, uint32_t run,
                             uint64_t now) {
  struct tester_state* state = &tester->state;
  const uint8_t kind = frame[WIRE_KIND];
  const uint64_t word = wire_little(frame + WIRE_WORDS, 8);
  // Ignore late messages from the previous run, and runs that started with another receiver.
  if (kind == TESTER_BEGIN && state->phase == TESTER_WAITING && run != tester->order.run &&
      !frame[WIRE_WORDS + 9]) {
    tester_prepare(tester, (struct tester_order){.run = run, .flows = (uint32_t)word});
    tester->is_captured = frame[WIRE_WORDS + 8] != 0;
    state->other = (struct tester_station){wire_big(frame + WIRE_SOURCE_MAC, 6),
                                           (uint32_t)wire_big(frame + WIRE_SOURCE, 4)};
    state->phase = TESTER_RUNNING;
  }
  const bool is_present = state->phase != TESTER_WAITING && run == tester->order.run;
  if (kind == TESTER_BEGIN)
    answer(tester, frame, is_present ? WIRE_READY : WIRE_BUSY, &tester->is_reflecting, 1);
  if (!is_present || state->phase == TESTER_CLOSED)
    return;
  state->last_heard = now;
  if (kind != TESTER_END && kind != TESTER_CLOSE)
    return;
  state->sent = word;
  state->unsent = wire_little(frame + WIRE_WORDS + 8, 8);
  state->phase = kind == TESTER_END ? TESTER_ENDED : TESTER_CLOSED;
  if (kind == TESTER_END) {
    struct tester_tally tally = tester_read(tester).tally;
    answer(tester, frame, WIRE_REPORT, &tally, sizeof tally);
  }
}

// --- Counting

/// Records a sequence number. Returns false for a duplicate.
static inline bool is_new(struct tester* tester, uint64_t sequence) {
  if (sequence >= tester->horizon + WINDOW) {
    memset(tester->seen, 0, sizeof tester->seen);
    tester->horizon = sequence;
  }
  for (; tester->horizon <= sequence; tester->horizon++)
    tester->seen[tester->horizon % WINDOW / 64] &= ~(1ULL << tester->horizon % 64);
  if (tester->horizon - sequence > WINDOW)
    return true;
  uint64_t *word = &tester->seen[sequence % WINDOW / 64], bit = 1ULL << sequence % 64;
  bool is_first = !(*word & bit);
  *word |= bit;
  return is_first;
}

static inline void count(struct tester* tester, uint32_t length, uint64_t now) {
  struct tester_tally* tally = &tester->state.tally;
  if (tally->frames++ == 0)
    tester->first_arrival = now;
  tally->bytes += length;
  tally->nanoseconds = now - tester->first_arrival;
  tester->state.last_heard = now;
}

/// Counts a sequence-numbered frame. Returns false if it is corrupt or a duplicate.
static inline bool count_numbered(struct tester* tester, const uint8_t* frame, uint32_t length,
                                  uint64_t now) {
  struct tester_tally* tally = &tester->state.tally;
  if (length > TESTER_LENGTH_MAX || wire_big(frame + WIRE_IP + 2, 2) != length - WIRE_IP ||
      memcmp(frame + WIRE_PATTERN, tester->pattern + WIRE_PATTERN, length - WIRE_PATTERN) != 0) {
    tally->damaged++;
    return false;
  }
  const uint64_t sequence = wire_little(frame + WIRE_SEQUENCE, 6);
  if (!is_new(tester, sequence)) {
    tally->duplicates++;
    return false;
  }
  uint32_t* horizon = &tester->flow_horizons[sequence % tester->order.flows];
  if ((int32_t)((uint32_t)sequence - *horizon) < 0)
    tally->reordered++;
  else
    *horizon = (uint32_t)sequence + 1;
  count(tester, length, now);
  if (tester->is_sender)
    tester->buckets[load_bucket((now - wire_little(frame + WIRE_DUE, 6)) & WIRE_48_BITS)]++;
  return true;
}

enum fate { KEPT, LOAD, FOREIGN_DATAGRAM };

static inline enum fate hear(struct tester* tester, const uint8_t* frame, uint32_t length,
                             uint64_t now) {
  if (length < WIRE_MARK)
    return KEPT;
  const struct tester_state* state = &tester->state;
  const bool is_for_us = wire_big(frame, 6) == tester->own.mac;
  const bool is_in_run =
      tester->is_sender || state->phase == TESTER_RUNNING || state->phase == TESTER_ENDED;
  if (is_for_us && wire_is_marked(frame, length)) {
    const uint32_t run = (uint32_t)wire_little(frame + WIRE_RUN, 3);
    const bool is_ours = is_in_run && run == tester->order.run;
    if (frame[WIRE_KIND] == WIRE_LOAD && is_ours)
      return count_numbered(tester, frame, length, now) ? LOAD : KEPT;
    if (frame[WIRE_KIND] != WIRE_LOAD && length == WIRE_MESSAGE_LENGTH) {
      if (!tester->is_sender)
        hear_as_receiver(tester, frame, run, now);
      else if (is_ours)
        hear_as_sender(tester, frame);
      return KEPT;
    }
  }
  if (wire_big(frame + WIRE_TYPE, 8) == WIRE_ARP &&
      wire_big(frame + WIRE_ARP_TARGET + 6, 4) == tester->own.address) {
    hear_arp(tester, frame);
    return KEPT;
  }
  if (is_for_us && is_in_run && tester->is_captured && (tester->begun || !tester->is_sender) &&
      wire_big(frame + WIRE_SOURCE_MAC, 6) == state->other.mac) {
    count(tester, length, now);
    return LOAD;
  }
  return is_for_us && wire_is_udp(frame) ? FOREIGN_DATAGRAM : KEPT;
}

/// Reflects frames, waiting up to 1 ms for TX space. Returns the number sent.
static unsigned reflect(struct tester* tester, const uint8_t** frames, const uint32_t* lengths,
                        unsigned count, uint64_t now) {
  struct tester_port* port = tester->port;
  unsigned done = 0;
  do {
    uint8_t* buffers[LOAD_BURST];
    unsigned claimed = port->claim(port, buffers, count - done);
    for (unsigned index = 0; index < claimed; index++) {
      memcpy(buffers[index], frames[done + index], lengths[done + index]);
      wire_turn(buffers[index], lengths[done + index]);
    }
    done += port->send(port, lengths + done, claimed);
  } while (done < count && load_now() < now + MILLISECOND);
  tester->state.port_sent += done;
  return done;
}

/// Receives and handles a burst. Returns its frame count.
static unsigned take(struct tester* tester) {
  struct tester_port* port = tester->port;
  const uint8_t* frames[LOAD_BURST];
  uint32_t lengths[LOAD_BURST];
  bool is_load[LOAD_BURST];
  const unsigned count = port->receive(port, frames, lengths);
  if (count == 0)
    return 0;
  const uint64_t now = tester->last_frame = load_now();
  unsigned returning = 0;
  tester->state.port_received += count;
  for (unsigned index = 0; index < count; index++)
    __builtin_prefetch(frames[index]);
  for (unsigned index = 0; index < count; index++) {
    enum fate fate = hear(tester, frames[index], lengths[index], now);
    if (!tester->is_reflecting || fate == KEPT || lengths[index] > TESTER_LENGTH_MAX)
      continue;
    frames[returning] = frames[index];
    lengths[returning] = lengths[index];
    is_load[returning++] = fate == LOAD;
  }
  for (unsigned gone = returning ? reflect(tester, frames, lengths, returning, now) : 0; gone > 0;)
    tester->state.tally.reflected += is_load[--gone];
  port->release(port, count);
  return count;
}

void tester_listen(struct tester* tester, uint64_t nanoseconds) {
  const struct tester_state* state = &tester->state;
  for (uint64_t now = load_now(), end = now + nanoseconds;
       now < end && state->phase != TESTER_CLOSED; now = load_now()) {
    if (take(tester) > 0)
      continue;
    if (!tester->is_sender && state->phase == TESTER_WAITING && now > tester->last_frame + CALM)
      usleep(50);
    else
      // The thread that delivers the frames may be waiting for this core.
      sched_yield();
  }
}

// --- Sending

void tester_aim(struct tester* tester, struct tester_station other) {
  tester->is_sender = true;
  tester->state.other = other;
}

static uint8_t* append(struct load* load, uint32_t length) {
  if (length < TESTER_LENGTH_MIN || length > TESTER_LENGTH_MAX)
    return NULL;
  if (load->length + 2 + length > load->capacity) {
    size_t capacity = 2 * load->capacity + 2 + TESTER_LENGTH_MAX;
    uint8_t* bytes = realloc(load->bytes, capacity);
    if (!bytes)
      return NULL;
    load->bytes = bytes;
    load->capacity = capacity;
  }
  uint8_t* record = load->bytes + load->length;
  wire_set_little(record, 2, length);
  load->length += 2 + length;
  return record + 2;
}

bool tester_add_datagram(struct tester* tester, uint32_t length) {
  uint8_t* frame = append(&tester->load, length);
  if (!frame)
    return false;
  memcpy(frame, tester->pattern, length);
  wire_write_headers(frame, length, tester->own, tester->state.other);
  frame[WIRE_KIND] = WIRE_LOAD;
  return true;
}

bool tester_add_captured(struct tester* tester, const uint8_t* bytes, uint32_t length) {
  uint8_t* frame = append(&tester->load, length);
  if (!frame)
    return false;
  memcpy(frame, bytes, length);
  wire_set_macs(frame, tester->own.mac, tester->state.other.mac);
  return tester->is_captured = true;
}

static inline size_t after(const struct load* load, size_t place, uint32_t length) {
  return place + 2 + length == load->length ? 0 : place + 2 + length;
}

/// Sends up to `wanted` test frames. Returns the number that the port accepted.
static unsigned generate(struct tester* tester, unsigned wanted, uint64_t now) {
  struct tester_port* port = tester->port;
  struct tester_state* state = &tester->state;
  struct load* load = &tester->load;
  const struct tester_order* order = &tester->order;
  uint8_t* buffers[LOAD_BURST];
  uint32_t lengths[LOAD_BURST];
  const unsigned claimed = port->claim(port, buffers, wanted);
  const double interval = order->rate > 0 ? 1e9 / order->rate : 0;
  uint32_t flow = (uint32_t)(state->sent % order->flows);
  size_t place = load->next;
  for (unsigned index = 0; index < claimed; index++) {
    uint8_t* frame = buffers[index];
    lengths[index] = (uint32_t)wire_little(load->bytes + place, 2);
    memcpy(frame, load->bytes + place + 2, lengths[index]);
    place = after(load, place, lengths[index]);
    if (tester->is_captured)
      continue;
    const uint64_t sequence = state->sent + index;
    wire_set_flow(frame, flow);
    flow = flow + 1 == order->flows ? 0 : flow + 1;
    wire_set_little(frame + WIRE_RUN, 3, order->run);
    wire_set_little(frame + WIRE_SEQUENCE, 6, sequence);
    // When paced, stamp the scheduled send time to avoid coordinated omission.
    const uint64_t due = interval > 0 ? tester->origin + (uint64_t)(sequence * interval) : now;
    wire_set_little(frame + WIRE_DUE, 6, due < now ? due : now);
  }
  const unsigned taken = port->send(port, lengths, claimed);
  for (unsigned index = 0; index < taken; index++) {
    state->sent_bytes += lengths[index];
    load->next = after(load, load->next, lengths[index]);
  }
  state->sent += taken;
  state->port_sent += taken;
  return taken;
}

/// Frames that are due and not sent.
static uint64_t backlog(struct tester* tester, uint64_t now) {
  const struct tester_order* order = &tester->order;
  const uint64_t sent = tester->state.sent, left = order->count - sent;
  if (order->rate <= 0)
    return left;
  uint64_t due = (uint64_t)((double)(now - tester->origin) * order->rate / 1e9) + 1;
  due = due > sent ? due - sent : 0;
  if (order->backlog > 0 && due > order->backlog) {
    tester->origin += (uint64_t)((double)(due - order->backlog) * 1e9 / order->rate);
    due = order->backlog;
  }
  return due < left ? due : left;
}

bool tester_send(struct tester* tester, uint64_t nanoseconds) {
  struct tester_state* state = &tester->state;
  uint64_t now = load_now();
  if (tester->begun == 0) {
    tester->begun = tester->origin = now;
    // Exclude control messages that were dropped while the link came up.
    tester->at_beginning = tester->port->status(tester->port);
  }
  for (const uint64_t end = now + nanoseconds; now < end; now = load_now()) {
    state->sending_nanoseconds = now - tester->begun;
    if (tester->load.length == 0 || state->sent == tester->order.count ||
        state->sending_nanoseconds >= tester->order.nanoseconds)
      return false;
    const uint64_t due = backlog(tester, now);
    unsigned moved = due ? generate(tester, due < LOAD_BURST ? (unsigned)due : LOAD_BURST, now) : 0;
    moved += take(tester);
    if (moved == 0)
      sched_yield();
  }
  return true;
}

uint64_t tester_bucket_count(const struct tester* tester, uint32_t bucket) {
  return bucket < LOAD_BUCKETS ? tester->buckets[bucket] : 0;
}

uint64_t tester_bucket_limit(uint32_t bucket) {
  return bucket < LOAD_BUCKETS ? load_bucket_limit(bucket) : 0;
}
