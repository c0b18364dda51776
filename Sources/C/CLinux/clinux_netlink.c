// SPDX-License-Identifier: Apache-2.0
#define _GNU_SOURCE
#include "clinux_netlink.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/ethtool.h>
#include <linux/filter.h>
#include <linux/if_packet.h>
#include <linux/magic.h>
#include <linux/nsfs.h>
#include <linux/sockios.h>
#include <net/ethernet.h>
#include <net/if.h>
#include <sched.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/vfs.h>
#include <unistd.h>

_Static_assert(CLINUX_ETHTOOL_GTXCSUM == ETHTOOL_GTXCSUM, "ethtool numbers");
_Static_assert(CLINUX_ETHTOOL_SGSO == ETHTOOL_SGSO, "ethtool numbers");
_Static_assert(CLINUX_FEATURE_NAME_LENGTH == ETH_GSTRING_LEN, "length of ethtool's names");
_Static_assert(CLINUX_O_PATH == O_PATH, "open flags");
_Static_assert(CLINUX_NAME_LENGTH_MAX == IFNAMSIZ - 1, "interface name length");

int clinux_netlink_prepare(int descriptor, uint32_t timeout_milliseconds, uint32_t buffer_length) {
  int on = 1;
  setsockopt(descriptor, SOL_NETLINK, NETLINK_EXT_ACK, &on, sizeof on);
  setsockopt(descriptor, SOL_NETLINK, NETLINK_CAP_ACK, &on, sizeof on);
  setsockopt(descriptor, SOL_NETLINK, NETLINK_GET_STRICT_CHK, &on, sizeof on);
  if (buffer_length > 0) {
    int length = (int)buffer_length;
    if (setsockopt(descriptor, SOL_SOCKET, SO_RCVBUFFORCE, &length, sizeof length) != 0) {
      setsockopt(descriptor, SOL_SOCKET, SO_RCVBUF, &length, sizeof length);
    }
  }
  if (timeout_milliseconds > 0) {
    struct timeval timeout = {
        .tv_sec = timeout_milliseconds / 1000,
        .tv_usec = (timeout_milliseconds % 1000) * 1000,
    };
    if (setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout) != 0) {
      return -errno;
    }
  }
  return 0;
}

int clinux_netlink_listen_everywhere(int descriptor) {
  int on = 1;
  int result = setsockopt(descriptor, SOL_NETLINK, NETLINK_LISTEN_ALL_NSID, &on, sizeof on);
  return result < 0 ? -errno : 0;
}

ssize_t clinux_netlink_receive(int descriptor, void* buffer, size_t length,
                               struct clinux_netlink_datagram* datagram) {
  struct sockaddr_nl address = {0};
  struct iovec vector = {.iov_base = buffer, .iov_len = length};
  union {
    char bytes[CMSG_SPACE(sizeof(int32_t))];
    struct cmsghdr alignment;
  } control;
  struct msghdr header = {
      .msg_name = &address,
      .msg_namelen = sizeof address,
      .msg_iov = &vector,
      .msg_iovlen = 1,
      .msg_control = control.bytes,
      .msg_controllen = sizeof control.bytes,
  };
  ssize_t count = recvmsg(descriptor, &header, 0);
  if (count < 0) {
    return -errno;
  }
  datagram->sender = address.nl_pid;
  datagram->truncated = (header.msg_flags & MSG_TRUNC) != 0;
  datagram->name_space = -1;
  for (struct cmsghdr* part = CMSG_FIRSTHDR(&header); part; part = CMSG_NXTHDR(&header, part)) {
    if (part->cmsg_level == SOL_NETLINK && part->cmsg_type == NETLINK_LISTEN_ALL_NSID &&
        part->cmsg_len >= CMSG_LEN(sizeof(int32_t))) {
      memcpy(&datagram->name_space, CMSG_DATA(part), sizeof(int32_t));
    }
  }
  return count;
}

static int ethtool(int descriptor, const char* name, void* command) {
  struct ifreq request = {0};
  if (strlen(name) >= sizeof request.ifr_name) {
    return -EINVAL;
  }
  strcpy(request.ifr_name, name);
  request.ifr_data = command;
  return ioctl(descriptor, SIOCETHTOOL, &request) < 0 ? -errno : 0;
}

int clinux_ethtool_get(int descriptor, const char* name, uint32_t command, uint32_t* value) {
  struct ethtool_value request = {.cmd = command};
  int result = ethtool(descriptor, name, &request);
  *value = request.data;
  return result;
}

int clinux_ethtool_set(int descriptor, const char* name, uint32_t command, uint32_t value) {
  struct ethtool_value request = {.cmd = command, .data = value};
  return ethtool(descriptor, name, &request);
}

int clinux_ethtool_feature_names(int descriptor, const char* name, char* names) {
  union {
    struct ethtool_sset_info request;
    char room[sizeof(struct ethtool_sset_info) + sizeof(uint32_t)];
  } set = {.request = {.cmd = ETHTOOL_GSSET_INFO, .sset_mask = 1ULL << ETH_SS_FEATURES}};
  int result = ethtool(descriptor, name, &set);
  if (result < 0)
    return result;
  uint32_t count = set.request.sset_mask ? set.request.data[0] : 0;
  if (count > CLINUX_FEATURE_WORDS_MAX * 32)
    return -E2BIG;
  union {
    struct ethtool_gstrings request;
    char room[sizeof(struct ethtool_gstrings) + CLINUX_FEATURE_WORDS_MAX * 32 * ETH_GSTRING_LEN];
  } strings = {
      .request = {.cmd = ETHTOOL_GSTRINGS, .string_set = ETH_SS_FEATURES, .len = count},
  };
  result = ethtool(descriptor, name, &strings);
  if (result < 0)
    return result;
  memcpy(names, strings.request.data, count * ETH_GSTRING_LEN);
  return (int)count;
}

/// A buffer for an ETHTOOL_GFEATURES or ETHTOOL_SFEATURES request.
union features {
  struct ethtool_gfeatures get;
  struct ethtool_sfeatures set;
  char room[sizeof(struct ethtool_gfeatures) +
            CLINUX_FEATURE_WORDS_MAX * sizeof(struct ethtool_get_features_block)];
};

static int get_features(int descriptor, const char* name, union features* found) {
  *found = (union features){.get = {.cmd = ETHTOOL_GFEATURES, .size = CLINUX_FEATURE_WORDS_MAX}};
  int result = ethtool(descriptor, name, found);
  if (result < 0)
    return result;
  // The kernel sets `size` to its own number of feature words.
  return found->get.size > CLINUX_FEATURE_WORDS_MAX ? -E2BIG : 0;
}

int clinux_ethtool_disable(int descriptor, const char* name, uint32_t* features) {
  union features found;
  int result = get_features(descriptor, name, &found);
  if (result < 0)
    return result;
  union features wanted = {.set = {.cmd = ETHTOOL_SFEATURES, .size = found.get.size}};
  for (uint32_t word = 0; word < found.get.size; word++)
    wanted.set.features[word].valid = features[word] & found.get.features[word].available;
  result = ethtool(descriptor, name, &wanted);
  if (result == 0)
    result = get_features(descriptor, name, &found);
  if (result < 0)
    return result;
  for (uint32_t word = 0; word < CLINUX_FEATURE_WORDS_MAX; word++)
    features[word] &= word < found.get.size ? found.get.features[word].active : 0;
  return 0;
}

int clinux_ethtool_is_on(int descriptor, const char* name, uint32_t feature) {
  union features found;
  int result = get_features(descriptor, name, &found);
  if (result < 0)
    return result;
  uint32_t word = feature / 32;
  return word < found.get.size && (found.get.features[word].active >> feature % 32 & 1);
}

int clinux_ethtool_driver(int descriptor, const char* name, char* driver, size_t length) {
  struct ethtool_drvinfo request = {.cmd = ETHTOOL_GDRVINFO};
  int result = ethtool(descriptor, name, &request);
  snprintf(driver, length, "%.*s", (int)sizeof request.driver, request.driver);
  return result;
}

int clinux_ethtool_channels(int descriptor, const char* name, struct clinux_channels* channels) {
  struct ethtool_channels request = {.cmd = ETHTOOL_GCHANNELS};
  int result = ethtool(descriptor, name, &request);
  channels->receive = request.rx_count;
  channels->transmit = request.tx_count;
  channels->combined = request.combined_count;
  return result;
}

int clinux_is_namespace_file(int descriptor) {
  struct statfs status;
  if (fstatfs(descriptor, &status) < 0) {
    return -errno;
  }
  return status.f_type == NSFS_MAGIC;
}

int clinux_is_network_namespace(int descriptor) {
  int type = ioctl(descriptor, NS_GET_NSTYPE);
  return type < 0 ? -errno : type == CLONE_NEWNET;
}

int clinux_enter_network_namespace(int descriptor) {
  return setns(descriptor, CLONE_NEWNET) < 0 ? -errno : 0;
}

int clinux_leave_for_new_network_namespace(void) { return unshare(CLONE_NEWNET) < 0 ? -errno : 0; }

void clinux_spawn_close_from(void* actions, int first) {
  posix_spawn_file_actions_addclosefrom_np(actions, first);
}

int clinux_mount_own_sysfs(void) {
  if (unshare(CLONE_NEWNS) < 0 || mount("", "/", NULL, MS_REC | MS_PRIVATE, NULL) < 0 ||
      mount("sysfs", "/sys", "sysfs", MS_NOSUID | MS_NODEV | MS_NOEXEC, NULL) < 0)
    return -errno;
  return 0;
}

int clinux_open_packet_socket(void) {
  // Protocol 0 receives nothing.
  int descriptor = socket(AF_PACKET, SOCK_RAW | SOCK_CLOEXEC, 0);
  return descriptor < 0 ? -errno : descriptor;
}

int clinux_send_packet(int descriptor, int interface_index, const void* bytes, size_t length) {
  if (length < ETH_HLEN) {
    return -EINVAL;
  }
  struct sockaddr_ll address = {
      .sll_family = AF_PACKET,
      .sll_ifindex = interface_index,
      .sll_halen = ETH_ALEN,
  };
  memcpy(address.sll_addr, bytes, ETH_ALEN);
  memcpy(&address.sll_protocol, (const char*)bytes + 2 * ETH_ALEN, sizeof address.sll_protocol);
  ssize_t count =
      sendto(descriptor, bytes, length, 0, (const struct sockaddr*)&address, sizeof address);
  return count < 0 ? -errno : 0;
}

int clinux_listen_to_arp(int interface_index) {
  // Accept replies and gratuitous ARP (sender address equals target address). Frame offsets:
  // operation 20, sender address 28, target address 38.
  struct sock_filter steps[] = {
      BPF_STMT(BPF_LD | BPF_H | BPF_ABS, 20), BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, 2, 5, 0),
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 38), BPF_STMT(BPF_MISC | BPF_TAX, 0),
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 28), BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_X, 0, 1, 0),
      BPF_STMT(BPF_RET | BPF_K, 0),           BPF_STMT(BPF_RET | BPF_K, 64),
  };
  struct sock_fprog filter = {.len = sizeof steps / sizeof steps[0], .filter = steps};
  struct sockaddr_ll address = {
      .sll_family = AF_PACKET,
      .sll_protocol = htons(ETH_P_ARP),
      .sll_ifindex = interface_index,
  };
  // Protocol 0 receives nothing until `bind`, by which time the filter is attached.
  int descriptor = socket(AF_PACKET, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (descriptor < 0) {
    return -errno;
  }
  if (setsockopt(descriptor, SOL_SOCKET, SO_ATTACH_FILTER, &filter, sizeof filter) < 0 ||
      bind(descriptor, (const struct sockaddr*)&address, sizeof address) < 0) {
    int number = errno;
    close(descriptor);
    return -number;
  }
  return descriptor;
}
