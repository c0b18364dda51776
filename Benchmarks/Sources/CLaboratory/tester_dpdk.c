// SPDX-License-Identifier: Apache-2.0
//
// The tester's DPDK driver. It acts as the only worker of libweft-dpdk.so, so it shares weftd's
// drivers, checks and zero-copy support, and needs no compiler at run time.

#include "tester_port.h"

#include <CDPDK.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

enum { CHUNK = WEFT_DPDK_CHUNK_LENGTH, CHUNKS = 8192 };
_Static_assert(TESTER_SENTENCE_LENGTH >= WEFT_DPDK_SENTENCE_LENGTH, "the library writes there");
_Static_assert(LOAD_BURST == WEFT_DPDK_BATCH, "a burst is a batch");

struct device {
  struct tester_port port;
  const struct weft_dpdk* library;
  struct weft_dpdk_port* handle;
  uint32_t queue_count, current;
  struct weft_dpdk_chunks chunks;
  struct weft_dpdk_frame claimed[LOAD_BURST], received[LOAD_BURST];
  /// Received frames that the library dropped.
  uint64_t refused;
  uint32_t free[CHUNKS], successors[CHUNKS];
  uint16_t owners[CHUNKS];
};

static void give_back(struct device* device, uint32_t chunk) {
  device->free[device->chunks.free_count++] = chunk;
}

static unsigned claim(struct tester_port* port, uint8_t** buffers, unsigned count) {
  struct device* device = (struct device*)port;
  count = count < device->chunks.free_count ? count : device->chunks.free_count;
  for (unsigned index = 0; index < count; index++) {
    const uint32_t chunk = device->free[--device->chunks.free_count];
    // Spread frames over cache sets.
    device->claimed[index].address = chunk * CHUNK + WEFT_DPDK_HEADROOM + chunk % 16 * 64;
    buffers[index] = device->chunks.base + device->claimed[index].address;
  }
  return count;
}

static unsigned send_claimed(struct tester_port* port, const uint32_t* lengths, unsigned count) {
  struct device* device = (struct device*)port;
  for (unsigned index = 0; index < count; index++)
    device->claimed[index].length = lengths[index];
  int result = device->library->send(device->library->queue(device->handle, 0), &device->chunks,
                                     device->claimed, count);
  const unsigned taken = result > 0 ? (unsigned)result : 0;
  for (unsigned index = taken; index < count; index++)
    give_back(device, device->claimed[index].address / CHUNK);
  return taken;
}

static unsigned receive(struct tester_port* port, const uint8_t** frames, uint32_t* lengths) {
  struct device* device = (struct device*)port;
  struct weft_dpdk_offload offloads[LOAD_BURST];
  struct weft_dpdk_receipt receipt = {0};
  device->current = (device->current + 1) % device->queue_count;
  const uint32_t count =
      device->library->receive(device->library->queue(device->handle, device->current),
                               &device->chunks, device->received, offloads, &receipt);
  device->refused += receipt.homeless_count + receipt.too_long_count + receipt.damaged_count;
  for (uint32_t index = 0; index < count; index++) {
    const struct weft_dpdk_frame frame = device->received[index];
    // Multi-buffer frames are never test frames, so the first buffer is enough.
    const uint32_t room = CHUNK - frame.address % CHUNK;
    frames[index] = device->chunks.base + frame.address;
    lengths[index] = frame.length < room ? frame.length : room;
  }
  return count;
}

static void release(struct tester_port* port, unsigned count) {
  struct device* device = (struct device*)port;
  const uint32_t piece = CHUNK - WEFT_DPDK_HEADROOM;
  for (unsigned index = 0; index < count; index++) {
    uint32_t chunk = device->received[index].address / CHUNK;
    for (uint32_t left = device->received[index].length; left > piece; left -= piece) {
      give_back(device, chunk);
      chunk = device->successors[chunk];
    }
    give_back(device, chunk);
  }
}

static struct tester_port_status status(struct tester_port* port) {
  struct device* device = (struct device*)port;
  struct weft_dpdk_link link;
  struct weft_dpdk_losses losses;
  device->library->link(device->handle, &link);
  device->library->admit(device->handle, link.epoch, link.sending_count > 0);
  device->library->losses(device->handle, &losses);
  return (struct tester_port_status){.receive_drops =
                                         losses.ring_full + losses.receive_errors + device->refused,
                                     .send_drops = losses.transmit_errors,
                                     .is_up = link.sending_count > 0,
                                     .is_gone = link.needs_reset};
}

/// Leaves the chunks mapped, because they remain registered with DPDK.
static void close_device(struct tester_port* port) {
  struct device* device = (struct device*)port;
  if (device->handle)
    device->library->close(device->handle);
  free(device);
}

static bool start(struct device* device, const char* name, const char* devargs, char* sentence) {
  // A dummy core: the tester reserves none.
  const uint32_t core = 1023;
  const struct weft_dpdk_options options = {.cores = &core,
                                            .worker_count = 1,
                                            .chunk_count = CHUNKS,
                                            .device_names = name,
                                            .huge_pages = -1,
                                            .allows_zero_copy = true};
  const struct weft_dpdk_request request = {.name = name,
                                            .devargs = devargs,
                                            .memories = &device->chunks.base,
                                            .frame_length_max = TESTER_LENGTH_MAX - 4};
  struct weft_dpdk_device found;
  char description[TESTER_SENTENCE_LENGTH];
  if (!(device->library = cdpdk_load(sentence)) || !device->library->initialise(&options, sentence))
    return false;
  if (!(device->handle = device->library->open(&request, &found, sentence)))
    return false;
  strcpy(description, sentence);
  device->queue_count = found.queue_count;
  device->port.mac = found.mac;
  for (uint32_t number = 0; number < found.queue_count; number++)
    device->library->enter(device->library->queue(device->handle, number), &device->chunks);
  if (!device->library->start(device->handle, sentence))
    return false;
  strcpy(sentence, description);
  return true;
}

struct tester* tester_open_dpdk(const char* name, const char* devargs, char* sentence) {
  struct device* device = calloc(1, sizeof *device);
  uint8_t* memory = mmap(NULL, (size_t)CHUNKS * CHUNK, PROT_READ | PROT_WRITE,
                         MAP_SHARED | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
  if (!device || memory == MAP_FAILED) {
    free(device);
    return tester_fail(sentence, "no memory is left");
  }
  device->port = (struct tester_port){claim, send_claimed, receive, release, status, close_device};
  device->chunks =
      (struct weft_dpdk_chunks){memory, device->free, device->owners, device->successors};
  memset(device->owners, 0xFF, sizeof device->owners);
  for (uint32_t chunk = 0; chunk < CHUNKS; chunk++)
    give_back(device, chunk);
  if (start(device, name, devargs, sentence))
    return tester_make(&device->port, sentence);
  close_device(&device->port);
  return NULL;
}
