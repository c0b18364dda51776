// SPDX-License-Identifier: Apache-2.0
//
// Sends UDP GSO packets, which the kernel cuts into frames (Linux 6.2). A veth then passes the
// frames on in one softirq, whereas each frame of an AF_XDP socket takes a softirq of its own.

#include <errno.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <linux/virtio_net.h>
#include <sys/socket.h>
#include <unistd.h>

#include "CLaboratory.h"
#include "load.h"

enum {
  SEGMENTS = 32,
  UDP_OFFSET = ETH_HLEN + 20,
  HEADERS = UDP_OFFSET + 8,
  /// VIRTIO_NET_HDR_GSO_UDP_L4, which older headers lack.
  GSO_UDP = 5,
};

/// Sends `SEGMENTS` copies of a frame. Returns false, with `errno` set, if the kernel refuses them.
static bool send_copies(int descriptor, const uint8_t* frame, uint32_t length) {
  static const uint8_t payloads[SEGMENTS * ETH_DATA_LEN];
  struct virtio_net_hdr offload = {.flags = VIRTIO_NET_HDR_F_NEEDS_CSUM,
                                   .gso_type = GSO_UDP,
                                   .hdr_len = HEADERS,
                                   .gso_size = (uint16_t)(length - HEADERS),
                                   .csum_start = UDP_OFFSET,
                                   .csum_offset = 6};
  struct iovec parts[] = {{&offload, sizeof offload},
                          {(void*)frame, HEADERS},
                          {(void*)payloads, SEGMENTS * offload.gso_size}};
  // ENOBUFS reports a frame that the veth has dropped and counted.
  return sendmsg(descriptor, &(struct msghdr){.msg_iov = parts, .msg_iovlen = 3}, 0) >= 0 ||
         errno == ENOBUFS;
}

int64_t claboratory_flood(int interface, const uint8_t* frames, uint32_t length, uint32_t count,
                          uint64_t nanoseconds) {
  if (length <= HEADERS || length > ETH_FRAME_LEN)
    return -EINVAL;
  const int descriptor = socket(AF_PACKET, SOCK_RAW | SOCK_CLOEXEC, 0);
  if (descriptor < 0)
    return -errno;
  const struct sockaddr_ll address = {.sll_family = AF_PACKET, .sll_ifindex = interface};
  bool is_sending =
      setsockopt(descriptor, SOL_PACKET, PACKET_VNET_HDR, &(int){1}, sizeof(int)) == 0 &&
      bind(descriptor, (const struct sockaddr*)&address, sizeof address) == 0;
  int64_t packets = 0;
  for (const uint64_t end = load_now() + nanoseconds; is_sending && load_now() < end; packets++)
    is_sending = send_copies(descriptor, frames + packets % count * length, length);
  const int64_t result = is_sending ? packets * SEGMENTS : -errno;
  close(descriptor);
  return result;
}
