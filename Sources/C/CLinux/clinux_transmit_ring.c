// SPDX-License-Identifier: Apache-2.0

#include "clinux_transmit_ring.h"

#include <errno.h>
#include <linux/if_packet.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
  /// At most 16 pages, which is within the kernel's limit of fragments per packet.
  SLOT_LENGTH = 1 << 16,
  SLOT_COUNT = 32,
  RING_LENGTH = SLOT_LENGTH * SLOT_COUNT,
  OFFLOADS_OFFSET = TPACKET2_HDRLEN - sizeof(struct sockaddr_ll),
  FRAME_OFFSET = OFFLOADS_OFFSET + sizeof(struct clinux_offloads),
};

struct clinux_transmit_ring {
  /// Aligned so that the rings of two workers share no cache line.
  _Alignas(128) int descriptor;
  /// The slot that the kernel reads next.
  uint32_t head;
  uint8_t* slots;
};

static uint8_t* map_slots(int descriptor, int interface_index) {
  const int enabled = 1, version = TPACKET_V2, buffer_length = RING_LENGTH;
  const struct tpacket_req layout = {SLOT_LENGTH, SLOT_COUNT, SLOT_LENGTH, SLOT_COUNT};
  // With protocol 0 the socket receives nothing, and the kernel reads the protocol from each frame.
  const struct sockaddr_ll address = {AF_PACKET, 0, interface_index};
  if (descriptor < 0 ||
      setsockopt(descriptor, SOL_PACKET, PACKET_VNET_HDR, &enabled, sizeof enabled) ||
      setsockopt(descriptor, SOL_PACKET, PACKET_VERSION, &version, sizeof version) ||
      setsockopt(descriptor, SOL_SOCKET, SO_SNDBUFFORCE, &buffer_length, sizeof buffer_length) ||
      setsockopt(descriptor, SOL_PACKET, PACKET_TX_RING, &layout, sizeof layout) ||
      bind(descriptor, (const struct sockaddr*)&address, sizeof address))
    return MAP_FAILED;
  return mmap(NULL, RING_LENGTH, PROT_READ | PROT_WRITE, MAP_SHARED, descriptor, 0);
}

struct clinux_transmit_ring* clinux_open_transmit_ring(int interface_index) {
  struct clinux_transmit_ring* ring = aligned_alloc(sizeof *ring, sizeof *ring);
  if (!ring)
    return NULL;
  ring->descriptor = socket(AF_PACKET, SOCK_RAW | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  ring->head = 0;
  ring->slots = map_slots(ring->descriptor, interface_index);
  if (ring->slots != MAP_FAILED)
    return ring;
  const int error = errno;
  clinux_close_transmit_ring(ring);
  errno = error;
  return NULL;
}

void clinux_close_transmit_ring(struct clinux_transmit_ring* ring) {
  if (ring->slots != MAP_FAILED)
    munmap(ring->slots, RING_LENGTH);
  if (ring->descriptor >= 0)
    close(ring->descriptor);
  free(ring);
}

static struct tpacket2_hdr* head_slot(const struct clinux_transmit_ring* ring) {
  return (struct tpacket2_hdr*)(ring->slots + ring->head * SLOT_LENGTH);
}

uint8_t* clinux_transmit_ring_payload(struct clinux_transmit_ring* ring, size_t header_length,
                                      size_t payload_length) {
  struct tpacket2_hdr* slot = head_slot(ring);
  if (FRAME_OFFSET + header_length + payload_length > SLOT_LENGTH ||
      __atomic_load_n(&slot->tp_status, __ATOMIC_ACQUIRE) & TP_STATUS_SENDING)
    return NULL;
  return (uint8_t*)slot + FRAME_OFFSET + header_length;
}

bool clinux_transmit_ring_send(struct clinux_transmit_ring* ring, const struct iovec* vectors,
                               const struct clinux_sent_segment* segment) {
  if (segment->vector_count != 3)
    return false;
  const struct iovec headers = vectors[segment->first_vector + 1];
  const struct iovec payload = vectors[segment->first_vector + 2];
  if (payload.iov_base != clinux_transmit_ring_payload(ring, headers.iov_len, payload.iov_len))
    return false;
  struct tpacket2_hdr* slot = head_slot(ring);
  memcpy((uint8_t*)slot + OFFLOADS_OFFSET, &segment->offloads, sizeof segment->offloads);
  memcpy((uint8_t*)slot + FRAME_OFFSET, headers.iov_base, headers.iov_len);
  slot->tp_len = sizeof segment->offloads + headers.iov_len + payload.iov_len;
  __atomic_store_n(&slot->tp_status, TP_STATUS_SEND_REQUEST, __ATOMIC_RELEASE);
  if (sendto(ring->descriptor, NULL, 0, MSG_DONTWAIT, NULL, 0) <= 0) {
    // The kernel stays at a slot that it could not send.
    __atomic_store_n(&slot->tp_status, TP_STATUS_AVAILABLE, __ATOMIC_RELEASE);
    return false;
  }
  ring->head = (ring->head + 1) % SLOT_COUNT;
  return true;
}
