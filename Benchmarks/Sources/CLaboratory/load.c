// SPDX-License-Identifier: Apache-2.0
//
// The load generator reads one command per line from standard input. It prints "ok" at startup and
// after each command.
//
//     core N                   pin to core N
//     probe N                  measure the latency to core N before and after each slice
//     port N PATH              connect port N with the built-in memif client
//     underlay N               link the peer to port N instead of port 1
//     silent PATH              connect an idle port
//     traffic WAY SIZE FLOWS   plain, encap, decap, seal, encap6 or open; inner frame size
//     answer COUNT             send a reply from the receiver on COUNT flows
//     prove                    send on every flow and verify every frame; print
//                              "proof LOST WRONG"
//     run COUNT MICROSECONDS   send for COUNT time slices; print for each
//                              "slice FRAMES NANOSECONDS WAITED LOST WRONG DISTANCE DISTANCE"
//     pace RATE MICROSECONDS   offer RATE frames/s, dropping while the window is full; print
//                              "paced OFFERED ARRIVED NANOSECONDS LOST WRONG"
//     time RATE MICROSECONDS   like pace, but queue frames; also print a histogram of latency
//                              from the scheduled send time: "bucket NANOSECONDS FRAMES"
//
// Frames enter the switch on port 0 and leave on port 1. With `seal`, only the switch's peer can
// decrypt them. Port 2 is then the peer's underlay, port 3 is its container, and this program links
// the two hosts. It relays all control traffic and a sample of the load, which must arrive on port
// 3. With `open`, frames enter the peer on port 3. No core is free to encrypt them during a
// measurement, so `run` alternates between recording the peer's packets and a timed playback.

#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include "include/CLaboratory.h"
#include "load_frames.h"

#include <inttypes.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

enum { ENTRANCE, OUTLET, PEER_UNDERLAY, PEER_CONTAINER, PORTS };
enum {
  /// The number of frames in a recording of the peer's packets.
  RECORDED = 8192,
  /// The maximum number of frames in flight through the peer. VPP reads no more per interrupt.
  PEER_WINDOW = 256,
  /// Sampling intervals for verifying a frame, and for relaying one to the peer on this core.
  COMPARED_BURSTS = 64,
  OPENED_BURSTS = 4096,
  /// A driver that returns this many frames may have more: virtio-user returns at most 64.
  FULL_BURST_MIN = 64,
  MILLISECOND = 1000 * 1000,
  ESP = 50,
  /// The maximum number of overdue frames that the generator catches up on.
  BACKLOG = 256,
  /// Warm-up time in nanoseconds before a trial, to wake the switch and fill its caches.
  WARMING = 5 * MILLISECOND,
};

static struct load_port* ports[PORTS];
/// The switch's port that is linked to the peer.
static int underlay = OUTLET;
/// The maximum number of frames in flight, so that the sink's ring never overflows.
static unsigned window;
static struct load_traffic traffic;
/// Frames sent to and received from the switch, relayed to and decrypted by the peer, and corrupt.
static uint64_t sent, received, relayed, opened, wrong;
static uint32_t next_flow;
/// While set, every frame is verified and counted per flow in `arrivals`.
static bool is_proving;
static uint32_t arrivals[LOAD_FLOWS_MAX];

void load_fail(const char* format, ...) {
  va_list arguments;
  va_start(arguments, format);
  vfprintf(stderr, format, arguments);
  va_end(arguments);
  fputc('\n', stderr);
  _exit(1);
}

uint64_t load_now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return (uint64_t)time.tv_sec * 1000000000 + (uint64_t)time.tv_nsec;
}

/// Prefetches a cache line for writing. Prefetches overlap, whereas stores would miss serially.
static inline void prefetch_to_write(const uint8_t* line) {
#ifdef __x86_64__
  __asm__ volatile("prefetchw %0" : : "m"(*line));
#else
  __builtin_prefetch(line, 1);
#endif
}

/// Rewrites the header cache lines, as a real sender must. The payload is unchanged.
static inline void write_heads(uint8_t** buffers, unsigned count, const unsigned length) {
  for (unsigned index = 0; index < count; index++)
    for (unsigned line = 0; line < length; line += 64)
      prefetch_to_write(buffers[index] + line);
  uint32_t flow = next_flow, flows = traffic.flows;
  for (unsigned index = 0; index < count; index++) {
    memcpy(buffers[index], traffic.sent.bytes, length);
    load_set_flow(&traffic.sent, buffers[index], flow);
    flow = flow + 1 == flows ? 0 : flow + 1;
  }
}

static unsigned generate(unsigned count) {
  struct load_port* port = ports[underlay == ENTRANCE ? PEER_CONTAINER : ENTRANCE];
  uint8_t* buffers[LOAD_BURST];
  if ((int64_t)(sent - received) + count > window || !port->claim(port, buffers, count))
    return 0;
  if (traffic.sent.outer)
    write_heads(buffers, count, 128);
  else
    write_heads(buffers, count, 64);
  count = port->send(port, count, traffic.sent.length);
  next_flow = (next_flow + count) % traffic.flows;
  sent += count;
  return count;
}

static bool pass_on(struct load_port* port, const uint8_t* frame, uint32_t length) {
  uint8_t* buffer;
  if (length > LOAD_BUFFER || !port->claim(port, &buffer, 1))
    return false;
  memcpy(buffer, frame, length);
  return port->send(port, 1, length) == 1;
}

static void compare(const uint8_t* frame, uint32_t length) {
  int flow = load_flow_of(&traffic, frame, length);
  if (flow < 0)
    wrong++;
  else if (is_proving)
    arrivals[flow]++;
}

/// Counts unencrypted test frames by length. Other lengths are host traffic or count as loss.
static void sink_clear(const uint8_t** frames, const uint32_t* lengths, unsigned count) {
  static unsigned bursts;
  unsigned fitting = 0;
  for (unsigned index = 0; index < count; index++)
    fitting += lengths[index] == traffic.leaving;
  received += fitting;
  if (++bursts % COMPARED_BURSTS != 0 && !is_proving)
    return;
  unsigned first = is_proving ? 0 : bursts / COMPARED_BURSTS % count;
  for (unsigned index = first; index < (is_proving ? count : first + 1); index++)
    if (lengths[index] == traffic.leaving)
      compare(frames[index], lengths[index]);
}

/// Checks for ESP, as mesh TCP segments can have the same length as the test frames.
static bool is_sealed_load(const uint8_t* frame, uint32_t length) {
  return length == traffic.sealed && frame[23] == ESP;
}

/// Counts encrypted test frames.
static void sink_sealed(const uint8_t** frames, const uint32_t* lengths, unsigned count) {
  static unsigned bursts;
  bool is_sampled = ++bursts % OPENED_BURSTS == 0;
  for (unsigned index = 0; index < count; index++)
    __builtin_prefetch(frames[index]);
  for (unsigned index = 0; index < count; index++) {
    bool is_load = is_sealed_load(frames[index], lengths[index]);
    received += is_load;
    if (is_load && !is_proving && !(is_sampled && index == 0))
      continue;
    pass_on(ports[PEER_UNDERLAY], frames[index], lengths[index]);
    relayed += is_load;
  }
}

static bool has_peer(void) { return ports[PEER_UNDERLAY] && ports[PEER_CONTAINER]; }

static bool is_sealing(void) { return has_peer() && underlay == OUTLET; }

/// Receives a burst and handles it according to the port's role.
static inline unsigned take(const int number) {
  struct load_port* port = ports[number];
  const uint8_t* frames[LOAD_BURST];
  uint32_t lengths[LOAD_BURST];
  unsigned count = port->receive(port, frames, lengths);
  if (count == 0)
    return 0;
  if (number == OUTLET)
    (is_sealing() ? sink_sealed : sink_clear)(frames, lengths, count);
  for (unsigned index = 0; number == PEER_UNDERLAY && index < count; index++)
    pass_on(ports[underlay], frames[index], lengths[index]);
  for (unsigned index = 0; number == ENTRANCE && underlay == ENTRANCE && index < count; index++)
    pass_on(ports[PEER_UNDERLAY], frames[index], lengths[index]);
  for (unsigned index = 0; number == PEER_CONTAINER && is_sealing() && index < count; index++)
    if (lengths[index] == traffic.expected.length) {
      opened++;
      compare(frames[index], lengths[index]);
    }
  port->release(port, count);
  return count;
}

static unsigned take_from_peer(void) {
  return has_peer() ? take(PEER_UNDERLAY) + take(PEER_CONTAINER) : 0;
}

/// Polls all ports, sleeping when idle because the peer shares this core.
static void attend(void) {
  if (take(ENTRANCE) + take(OUTLET) + take_from_peer() == 0)
    usleep(20);
}

/// Waits for frames in flight. Returns the number lost or duplicated.
static uint64_t drain(void) {
  uint64_t begun = load_now();
  // Spin first: a sleep would let the switch's vCPU halt and possibly migrate.
  while (sent != received && load_now() < begun + MILLISECOND)
    take(OUTLET);
  while ((sent > received || relayed > opened) && load_now() < begun + 1000 * MILLISECOND)
    attend();
  uint64_t lost =
      (uint64_t)(llabs((int64_t)(sent - received)) + llabs((int64_t)(relayed - opened)));
  received = sent;
  opened = relayed;
  return lost;
}

static void answer(uint32_t flows) {
  struct load_frame frame = traffic.answer;
  for (uint32_t flow = 0; flow < flows; flow++) {
    load_set_flow(&traffic.answer, frame.bytes, flow);
    pass_on(ports[is_sealing() ? PEER_CONTAINER : OUTLET], frame.bytes, frame.length);
    for (int turn = 0; flow % 32 == 31 && turn < 3; turn++)
      attend();
  }
  // Give the switch time to learn.
  for (uint64_t end = load_now() + 50 * MILLISECOND; load_now() < end;)
    attend();
}

static void prove(void) {
  // Several rings full, so that every descriptor and buffer has been used.
  uint32_t each = (4 * load_ring() + traffic.flows - 1) / traffic.flows;
  uint64_t end = sent + each * traffic.flows, lost = 0;
  memset(arrivals, 0, sizeof arrivals);
  is_proving = true;
  wrong = next_flow = 0;
  while (sent < end && lost == 0) {
    uint64_t before = sent;
    for (int burst = 0; burst < PEER_WINDOW / LOAD_BURST && sent < end; burst++)
      generate(end - sent < LOAD_BURST ? (unsigned)(end - sent) : LOAD_BURST);
    lost = sent == before ? end - sent : drain();
  }
  is_proving = false;
  for (uint32_t flow = 0; flow < traffic.flows && lost + wrong == 0; flow++)
    wrong += arrivals[flow] != each;
  printf("proof %" PRIu64 " %" PRIu64 "\n", lost, wrong);
}

struct slice {
  uint64_t frames, nanoseconds, waited, lost;
};

static struct slice saturate(uint64_t length) {
  uint64_t first = received, begun = load_now(), now = begun, attended = begun, waited = 0;
  while (now < begun + length) {
    unsigned moved = generate(LOAD_BURST);
    moved += take(OUTLET);
    uint64_t before = now;
    now = load_now();
    waited += moved ? 0 : now - before;
    if (now > attended + MILLISECOND) {
      take_from_peer();
      attended = now;
    }
  }
  uint64_t frames = received - first;
  return (struct slice){frames, now - begun, waited, drain()};
}

/// Has the peer encrypt `RECORDED` frames. Its heartbeats are dropped meanwhile, because they would
/// move the switch's replay window past the recording.
static void record(uint8_t* recording) {
  struct load_port* port = ports[PEER_UNDERLAY];
  const uint64_t first = sent, end = load_now() + 10000ULL * MILLISECOND;
  while (received - first < RECORDED) {
    while (sent - first < RECORDED && sent - received < PEER_WINDOW / 2 &&
           generate(LOAD_BURST) > 0) {
    }
    const uint8_t* frames[LOAD_BURST];
    uint32_t lengths[LOAD_BURST];
    unsigned count = port->receive(port, frames, lengths);
    for (unsigned index = 0; index < count; index++)
      if (is_sealed_load(frames[index], lengths[index]) && received < sent)
        memcpy(recording + (received++ - first) * traffic.sealed, frames[index], traffic.sealed);
      else if (frames[index][23] != ESP)
        pass_on(ports[ENTRANCE], frames[index], lengths[index]);
    port->release(port, count);
    if (count == 0)
      usleep(20);
    if (load_now() > end)
      load_fail("the peer has encrypted only %" PRIu64 " of %d frames", received - first, RECORDED);
  }
}

/// Sends a recording to the switch. Timing starts at the first arrival, when the switch is awake.
static void play(const uint8_t* recording, struct slice* slice) {
  struct load_port* port = ports[ENTRANCE];
  uint64_t first = sent, now = load_now(), end = now + 1000 * MILLISECOND;
  while (sent - first < RECORDED && now < end) {
    uint8_t* buffers[LOAD_BURST];
    unsigned count = RECORDED - (sent - first) < LOAD_BURST ? 1 : LOAD_BURST;
    if (sent - received + count > window || !port->claim(port, buffers, count))
      count = 0;
    for (unsigned index = 0; index < count; index++)
      memcpy(buffers[index], recording + (sent - first + index) * traffic.sealed, traffic.sealed);
    sent += count > 0 ? port->send(port, count, traffic.sealed) : 0;
    uint64_t before = now, arrived = received;
    count += take(OUTLET);
    now = load_now();
    if (arrived == first)
      continue;
    slice->frames += received - arrived;
    slice->nanoseconds += now - before;
    slice->waited += count > 0 ? 0 : now - before;
  }
  slice->lost += drain();
}

static struct slice record_and_play(uint64_t length) {
  static uint8_t recording[RECORDED * LOAD_BUFFER];
  struct slice slice = {0};
  for (uint64_t end = load_now() + length; load_now() < end; attend()) {
    record(recording);
    play(recording, &slice);
  }
  return slice;
}

static void run(unsigned slices, uint64_t length) {
  unsigned distance = load_distance();
  while (slices-- > 0) {
    wrong = 0;
    struct slice slice = traffic.way == LOAD_OPEN ? record_and_play(length) : saturate(length);
    unsigned before = distance;
    distance = load_distance();
    printf("slice %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 " %u %u\n",
           slice.frames, slice.nanoseconds, slice.waited, slice.lost, wrong, before, distance);
  }
}

static void warm_up(unsigned rate) {
  uint64_t first = sent;
  for (uint64_t begun = load_now(), passed = 0; passed < WARMING; passed = load_now() - begun) {
    if (sent - first < passed * rate / 1000000000)
      generate(8);
    take(OUTLET);
  }
}

static void pace(unsigned rate, uint64_t length) {
  warm_up(rate);
  uint64_t lost = drain(), first = sent, offered = 0, passed = 0, skipped = 0;
  wrong = 0;
  for (uint64_t begun = load_now(); passed < length; passed = load_now() - begun) {
    // Receive first, so that only the switch's delay fills the window.
    while (take(OUTLET) >= FULL_BURST_MIN) {
    }
    uint64_t due = (uint64_t)((double)passed * rate / 1e9) - offered - skipped;
    // Frames that the generator was too slow to send do not count as offered.
    skipped += due > BACKLOG ? due - BACKLOG : 0;
    unsigned count = due < LOAD_BURST ? (unsigned)due : LOAD_BURST;
    uint64_t room = window - (sent - received);
    if (count > 0 && room > 0)
      generate(count < room ? count : (unsigned)room);
    offered += count;
  }
  lost += drain();
  printf("paced %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 "\n", offered,
         sent - first, passed, lost, wrong);
}

/// Measures latency. Frames stay in order, so a frame's index gives its scheduled send time.
static void time_frames(unsigned rate, uint64_t length) {
  static uint64_t buckets[LOAD_BUCKETS];
  memset(buckets, 0, sizeof buckets);
  warm_up(rate);
  uint64_t lost = drain(), first = sent, timed = 0, passed = 0;
  const double interval = 1e9 / rate;
  const uint64_t total = (uint64_t)((double)length / interval) + 1, begun = load_now();
  wrong = 0;
  // Allow a slow switch extra time. Frames still missing then are recorded with their delay so far.
  while (timed < total && passed < 2 * length + 1000 * MILLISECOND) {
    uint64_t due = (uint64_t)((double)passed / interval) + 1;
    due = (due < total ? due : total) - (sent - first);
    if (due > 0)
      generate(due < LOAD_BURST ? (unsigned)due : LOAD_BURST);
    take(OUTLET);
    passed = load_now() - begun;
    for (; timed < received - first && timed < sent - first; timed++)
      buckets[load_bucket(passed - (uint64_t)((double)timed * interval))]++;
  }
  for (; timed < total; timed++)
    buckets[load_bucket(passed - (uint64_t)((double)timed * interval))]++;
  lost += drain();
  printf("paced %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 "\n", total, sent - first,
         passed, lost, wrong);
  for (unsigned bucket = 0; bucket < LOAD_BUCKETS; bucket++)
    if (buckets[bucket] > 0)
      printf("bucket %" PRIu64 " %" PRIu64 "\n", load_bucket_limit(bucket), buckets[bucket]);
}

static bool set_traffic(const char* way, unsigned size, unsigned flows) {
  static const char* const ways[] = {"plain", "encap", "decap", "seal", "encap6", "open"};
  if (size < 60 || size > LOAD_INNER_MAX || flows < 1 || flows > LOAD_FLOWS_MAX)
    return false;
  for (enum load_way index = LOAD_PLAIN; index <= LOAD_OPEN; index++)
    if (strcmp(way, ways[index]) == 0 && (index == LOAD_SEAL || index == LOAD_OPEN) == has_peer()) {
      load_make_traffic(&traffic, index, size, flows);
      next_flow = 0;
      return true;
    }
  return false;
}

static void carry_out(const char* line) {
  char text[256];
  unsigned first, second;
  bool is_ready = traffic.flows > 0 && ports[ENTRANCE] && ports[OUTLET];
  if (sscanf(line, "core %u", &first) == 1)
    load_pin((int)first);
  else if (sscanf(line, "probe %u", &first) == 1)
    load_start_probe((int)first);
  else if (sscanf(line, "port %u %255[^\n]", &first, text) == 2 && first < PORTS)
    ports[first] = load_connect_memif(text, false);
  else if (sscanf(line, "underlay %u", &first) == 1 && first <= OUTLET)
    underlay = (int)first;
  else if (sscanf(line, "silent %255[^\n]", text) == 1)
    load_connect_memif(text, true);
  else if (is_ready && sscanf(line, "answer %u", &first) == 1)
    answer(first);
  else if (is_ready && strcmp(line, "prove\n") == 0)
    prove();
  else if (is_ready && sscanf(line, "run %u %u", &first, &second) == 2)
    run(first, (uint64_t)second * 1000);
  else if (is_ready && sscanf(line, "pace %u %u", &first, &second) == 2)
    pace(first, (uint64_t)second * 1000);
  else if (is_ready && sscanf(line, "time %u %u", &first, &second) == 2 && first > 0)
    time_frames(first, (uint64_t)second * 1000);
  else if (sscanf(line, "traffic %255s %u %u", text, &first, &second) != 3 ||
           !set_traffic(text, first, second))
    load_fail("this is no command, or none for now: %s", line);
}

void load_serve(struct load_port* entrance, struct load_port* outlet) {
  static char output[1 << 16];
  char line[512];
  struct rlimit files;
  ports[ENTRANCE] = entrance;
  ports[OUTLET] = outlet;
  window = load_ring() / 4 * 3;
  if (getrlimit(RLIMIT_NOFILE, &files) == 0)
    setrlimit(RLIMIT_NOFILE, &(struct rlimit){files.rlim_max, files.rlim_max});
  // Buffer output to avoid waking the reader between slices. Unbuffered input keeps `poll`
  // accurate.
  setvbuf(stdout, output, _IOFBF, sizeof output);
  setvbuf(stdin, NULL, _IONBF, 0);
  for (;;) {
    puts("ok");
    fflush(stdout);
    // Keep relaying mesh traffic while other switches are measured.
    struct pollfd input = {.fd = STDIN_FILENO, .events = POLLIN};
    while (has_peer() && ports[OUTLET] && poll(&input, 1, 20) == 0)
      while (take(underlay) + take_from_peer() > 0) {
      }
    if (!fgets(line, sizeof line, stdin))
      return;
    carry_out(line);
  }
}

void claboratory_serve_load(void) { load_serve(NULL, NULL); }
