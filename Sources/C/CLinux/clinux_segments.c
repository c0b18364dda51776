// SPDX-License-Identifier: Apache-2.0

#define _GNU_SOURCE

#include "clinux_segments.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <linux/sockios.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

/// The socket buffer size in bytes, per direction. The kernel doubles it.
enum { WAITING_LENGTH = 8 << 20 };
/// The receive buffer size of a punt socket. See `BULK_CAPACITY` in `bpf/punt.h`.
enum { PUNTED_LENGTH = 32 << 20 };

static int set(int descriptor, int level, int option, int value) {
  return setsockopt(descriptor, level, option, &value, sizeof value);
}

int clinux_admit_segments(int descriptor, uint32_t mark, bool is_inverse) {
  struct sock_filter code[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, SKF_AD_OFF + SKF_AD_MARK),
      BPF_STMT(BPF_ALU | BPF_AND | BPF_K, 0xfff),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, 0, 2, 0),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, mark, is_inverse, !is_inverse),
      BPF_STMT(BPF_RET | BPF_K, UINT32_MAX),
      BPF_STMT(BPF_RET | BPF_K, 0),
  };
  struct sock_fprog filter = {sizeof code / sizeof *code, code};
  return setsockopt(descriptor, SOL_SOCKET, SO_ATTACH_FILTER, &filter, sizeof filter) ? -errno : 0;
}

/// Selects a frame's socket by the skb hash, which the tc programs set.
///
/// A worker's first socket is its doorbell, which only gets frames with `DOORBELL_BIT`. After a
/// crash, the programs of 0.7.0 briefly send other frames to that index.
static int set_punt_fanout(int descriptor) {
  struct sock_filter code[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, SKF_AD_OFF + SKF_AD_RXHASH),
      BPF_JUMP(BPF_JMP | BPF_JSET | BPF_K, 1 << 16, 1, 0),
      BPF_STMT(BPF_ALU | BPF_OR | BPF_K, 1),
      BPF_STMT(BPF_ALU | BPF_AND | BPF_K, 0xffff),
      BPF_STMT(BPF_RET | BPF_A, 0),
  };
  struct sock_fprog program = {sizeof code / sizeof *code, code};
  return setsockopt(descriptor, SOL_PACKET, PACKET_FANOUT_DATA, &program, sizeof program);
}

/// Joins a fanout group. Without `set_fanout`, the kernel's flow hash selects the socket.
static int join(int descriptor, int* group, int (*set_fanout)(int)) {
  int kind = set_fanout ? PACKET_FANOUT_CBPF : PACKET_FANOUT_HASH;
  bool is_first = *group < 0;
  int wanted =
      is_first ? (kind | PACKET_FANOUT_FLAG_UNIQUEID) << 16 : kind << 16 | (*group & 0xffff);
  socklen_t length = sizeof *group;
  return set(descriptor, SOL_PACKET, PACKET_FANOUT, wanted) ||
         getsockopt(descriptor, SOL_PACKET, PACKET_FANOUT, group, &length) ||
         (set_fanout && is_first && set_fanout(descriptor));
}

/// Opens a packet socket that receives nothing until it is bound.
static int open_unbound(void) {
  return socket(AF_PACKET, SOCK_RAW | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
}

/// Configures and binds the socket, and joins the fanout group if given.
static int begin(int descriptor, int interface_index, int* group, int (*set_fanout)(int)) {
  struct sockaddr_ll place = {AF_PACKET, htons(ETH_P_ALL), interface_index};
  return set(descriptor, SOL_PACKET, PACKET_VNET_HDR, 1) ||
         set(descriptor, SOL_SOCKET, SO_RCVBUFFORCE, WAITING_LENGTH) ||
         set(descriptor, SOL_SOCKET, SO_SNDBUFFORCE, WAITING_LENGTH) ||
         bind(descriptor, (struct sockaddr*)&place, sizeof place) ||
         (group && join(descriptor, group, set_fanout));
}

static int give_up(int descriptor) {
  int error = errno;
  close(descriptor);
  return -error;
}

int clinux_open_segments(int interface_index, int* group) {
  int descriptor = open_unbound();
  if (descriptor < 0)
    return -errno;
  bool is_failed = set(descriptor, SOL_SOCKET, SO_RCVMARK, 1) ||
                   clinux_admit_segments(descriptor, 0, false) ||
                   begin(descriptor, interface_index, group, set_punt_fanout) ||
                   set(descriptor, SOL_SOCKET, SO_RCVBUFFORCE, PUNTED_LENGTH);
  return is_failed ? give_up(descriptor) : descriptor;
}

int clinux_open_segment_sender(void) {
  int descriptor = open_unbound();
  if (descriptor < 0)
    return -errno;
  bool is_failed = set(descriptor, SOL_PACKET, PACKET_VNET_HDR, 1) ||
                   set(descriptor, SOL_SOCKET, SO_SNDBUFFORCE, WAITING_LENGTH);
  return is_failed ? give_up(descriptor) : descriptor;
}

uint32_t clinux_unsent_length(int descriptor) {
  int length = 0;
  return ioctl(descriptor, SIOCOUTQ, &length) || length < 0 ? 0 : length;
}

/// Matches on VLAN metadata, because the NIC or kernel strips the tag before sockets see it.
static int set_vlan_filter(int descriptor, uint16_t number) {
  struct sock_filter code[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, SKF_AD_OFF + SKF_AD_VLAN_TAG_PRESENT),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, 0, 9, 0),
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, SKF_AD_OFF + SKF_AD_VLAN_TAG),
      BPF_STMT(BPF_ALU | BPF_AND | BPF_K, 0xfff),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, number, 0, 6),
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, SKF_AD_OFF + SKF_AD_VLAN_TPID),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, ETH_P_8021Q, 0, 4),
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, SKF_AD_OFF + SKF_AD_PKTTYPE),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, PACKET_HOST, 2, 0),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, PACKET_OUTGOING, 1, 0),
      BPF_STMT(BPF_RET | BPF_K, UINT32_MAX),
      BPF_STMT(BPF_RET | BPF_K, 0),
  };
  struct sock_fprog filter = {sizeof code / sizeof *code, code};
  return setsockopt(descriptor, SOL_SOCKET, SO_ATTACH_FILTER, &filter, sizeof filter);
}

int clinux_open_vlan(int interface_index, uint16_t number, int* group) {
  int descriptor = open_unbound();
  if (descriptor < 0)
    return -errno;
  // Fanout groups ignore this option, so the filter repeats the check at a higher cost.
  bool is_failed = set(descriptor, SOL_PACKET, PACKET_IGNORE_OUTGOING, 1) ||
                   set_vlan_filter(descriptor, number) ||
                   begin(descriptor, interface_index, group, NULL);
  return is_failed ? give_up(descriptor) : descriptor;
}

int clinux_set_reception(int descriptor, int interface_index, uint64_t station, bool is_wanted) {
  struct packet_mreq request = {interface_index, station ? PACKET_MR_UNICAST : PACKET_MR_ALLMULTI,
                                station ? ETH_ALEN : 0};
  for (int index = 0; index < ETH_ALEN; index++)
    request.mr_address[index] = station >> (40 - 8 * index);
  int option = is_wanted ? PACKET_ADD_MEMBERSHIP : PACKET_DROP_MEMBERSHIP;
  return setsockopt(descriptor, SOL_PACKET, option, &request, sizeof request) ? -errno : 0;
}

int clinux_replace_socket(int descriptor, int other) {
  int result = dup3(other, descriptor, O_CLOEXEC) < 0 ? -errno : 0;
  close(other);
  return result;
}

bool clinux_takes_udp_segments(int descriptor, int interface_index) {
  // Ethernet, IPv4 and UDP headers, and two 16-byte segments.
  uint8_t frame[74] = {[12] = 8, [14] = 0x45, [17] = 60, [22] = 1, [23] = IPPROTO_UDP, [39] = 40};
  struct iovec vectors[2] = {{0}, {frame, sizeof frame}};
  struct clinux_sent_segment segment = {
      {1, CLINUX_SEGMENTS_UDP, 42, 16, 34, 6}, 0, 2, 2, descriptor};
  return !clinux_send_segments(interface_index, vectors, &segment, 1) || errno != EINVAL;
}

int clinux_receive_segments(int descriptor, void* buffers, size_t stride,
                            struct clinux_received_segment* received, uint32_t count) {
  struct mmsghdr messages[CLINUX_SEGMENTS_MAX];
  struct iovec vectors[CLINUX_SEGMENTS_MAX][2];
  _Alignas(struct cmsghdr) char notes[CLINUX_SEGMENTS_MAX][CMSG_SPACE(sizeof(uint32_t))];
  if (count > CLINUX_SEGMENTS_MAX)
    return -EMSGSIZE;
  for (uint32_t index = 0; index < count; index++) {
    vectors[index][0] = (struct iovec){&received[index].offloads, sizeof received->offloads};
    vectors[index][1] = (struct iovec){(char*)buffers + index * stride, stride};
    messages[index].msg_hdr = (struct msghdr){
        .msg_iov = vectors[index],
        .msg_iovlen = 2,
        .msg_control = notes[index],
        .msg_controllen = sizeof notes[index],
    };
  }
  int result = recvmmsg(descriptor, messages, count, 0, NULL);
  if (result < 0)
    return errno == EAGAIN ? 0 : -errno;
  for (int index = 0; index < result; index++) {
    struct mmsghdr* message = &messages[index];
    struct cmsghdr* note = CMSG_FIRSTHDR(&message->msg_hdr);
    bool is_whole =
        !(message->msg_hdr.msg_flags & MSG_TRUNC) && message->msg_len >= sizeof received->offloads;
    received[index].length = is_whole ? message->msg_len - sizeof received->offloads : 0;
    received[index].mark = 0;
    if (note && note->cmsg_type == SO_MARK)
      memcpy(&received[index].mark, CMSG_DATA(note), sizeof received->mark);
  }
  return result;
}

bool clinux_discard_segments(int descriptor) {
  // The kernel refuses a buffer that cannot hold this header.
  struct clinux_offloads offloads;
  struct iovec vector = {&offloads, sizeof offloads};
  struct mmsghdr messages[CLINUX_SEGMENTS_MAX];
  for (int index = 0; index < CLINUX_SEGMENTS_MAX; index++)
    messages[index].msg_hdr = (struct msghdr){.msg_iov = &vector, .msg_iovlen = 1};
  return recvmmsg(descriptor, messages, CLINUX_SEGMENTS_MAX, 0, NULL) < CLINUX_SEGMENTS_MAX;
}

uint32_t clinux_send_segments(int interface_index, struct iovec* vectors,
                              struct clinux_sent_segment* segments, uint32_t count) {
  struct mmsghdr messages[CLINUX_SEGMENTS_MAX];
  // The kernel reads the protocol from each frame.
  struct sockaddr_ll place = {AF_PACKET, 0, interface_index};
  for (uint32_t index = 0; index < count; index++) {
    struct iovec* own = vectors + segments[index].first_vector;
    *own = (struct iovec){&segments[index].offloads, sizeof segments->offloads};
    messages[index].msg_hdr =
        (struct msghdr){&place, sizeof place, own, segments[index].vector_count};
  }
  uint32_t lost = 0;
  for (uint32_t done = 0; done < count;) {
    uint32_t end = done + 1;
    while (end < count && segments[end].descriptor == segments[done].descriptor)
      end++;
    int sent = sendmmsg(segments[done].descriptor, messages + done, end - done, 0);
    done += sent > 0 ? sent : 0;
    // sendmmsg stops at the first failure. Skip that message.
    if (done < end)
      lost += segments[done++].frame_count;
  }
  return lost;
}
