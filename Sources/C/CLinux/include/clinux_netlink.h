// SPDX-License-Identifier: Apache-2.0
//
// Netlink, ethtool and namespace calls for HostNetwork that Swift cannot make directly. Functions
// return a negated errno on failure.
#pragma once

#include <linux/if_link.h>
#include <linux/neighbour.h>
#include <linux/net_namespace.h>
#include <linux/netlink.h>
#include <linux/rtnetlink.h>
#include <linux/veth.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/socket.h>
#include <sys/types.h>

/// Interface flags that <net/if.h> lacks.
enum {
  CLINUX_IFF_LOWER_UP = 1 << 16,
};

/// Sizes and numbers of <linux/if.h> and <linux/if_arp.h>, which clash with <net/if.h>.
enum {
  CLINUX_ALIAS_LENGTH_MAX = 255,
  CLINUX_NAME_LENGTH_MAX = 15,
  CLINUX_ARPHRD_ETHER = 1,
};

/// O_PATH, which <fcntl.h> hides behind a feature macro.
enum {
  CLINUX_O_PATH = 010000000,
};

/// Ethtool commands; one word of payload each.
enum {
  CLINUX_ETHTOOL_GTXCSUM = 0x16,
  CLINUX_ETHTOOL_SGSO = 0x24,
};

/// The maximum number of 32-bit ethtool feature words, and the size of a feature name.
enum {
  CLINUX_FEATURE_WORDS_MAX = 8,
  CLINUX_FEATURE_NAME_LENGTH = 32,
};

/// The current queue counts from ETHTOOL_GCHANNELS.
struct clinux_channels {
  uint32_t receive;
  uint32_t transmit;
  uint32_t combined;
};

/// Switches on extended acks, capped acks and strict checking, and sets the receive timeout and
/// buffer (0 leaves either alone). Options an older kernel lacks are skipped.
int clinux_netlink_prepare(int descriptor, uint32_t timeout_milliseconds, uint32_t buffer_length);

/// Enables multicast reception from every network namespace that has an nsid in the socket's own.
int clinux_netlink_listen_everywhere(int descriptor);

/// Netlink datagram metadata: the sender's port ID, the nsid (-1 for the socket's own namespace)
/// and truncation.
struct clinux_netlink_datagram {
  uint32_t sender;
  int32_t name_space;
  bool truncated;
};

/// Receives one datagram and returns its length.
ssize_t clinux_netlink_receive(int descriptor, void* buffer, size_t length,
                               struct clinux_netlink_datagram* datagram);

/// Reads a one-word ethtool value of an interface.
int clinux_ethtool_get(int descriptor, const char* name, uint32_t command, uint32_t* value);

/// Writes a one-word ethtool value of an interface.
int clinux_ethtool_set(int descriptor, const char* name, uint32_t command, uint32_t value);

/// Writes all feature names and returns their count. `names` must hold 32 *
/// CLINUX_FEATURE_WORDS_MAX entries of CLINUX_FEATURE_NAME_LENGTH bytes.
int clinux_ethtool_feature_names(int descriptor, const char* name, char* names);

/// Disables the features in a bitmap of CLINUX_FEATURE_WORDS_MAX words. On return, the bitmap holds
/// the features that could not be disabled.
int clinux_ethtool_disable(int descriptor, const char* name, uint32_t* features);

/// Returns 1 if the feature with this index is active, otherwise 0.
int clinux_ethtool_is_on(int descriptor, const char* name, uint32_t feature);

/// Reads the driver's name, always terminated.
int clinux_ethtool_driver(int descriptor, const char* name, char* driver, size_t length);

int clinux_ethtool_channels(int descriptor, const char* name, struct clinux_channels* channels);

/// Whether the descriptor refers to a namespace (an nsfs file).
int clinux_is_namespace_file(int descriptor);

/// Whether the namespace is a network namespace.
int clinux_is_network_namespace(int descriptor);

/// Moves the calling thread into a network namespace.
int clinux_enter_network_namespace(int descriptor);

/// Moves the calling thread into a new network namespace.
int clinux_leave_for_new_network_namespace(void);

/// Calls `posix_spawn_file_actions_addclosefrom_np`, a GNU extension that Swift does not import.
void clinux_spawn_close_from(void* actions, int first);

/// Mounts /sys for the calling thread's network namespace, in a private mount namespace.
int clinux_mount_own_sysfs(void);

/// Opens a send-only packet socket.
int clinux_open_packet_socket(void);

/// Sends one Ethernet frame out of an interface.
int clinux_send_packet(int descriptor, int interface_index, const void* bytes, size_t length);

/// Opens a non-blocking packet socket that receives ARP replies and gratuitous ARP, and can send.
int clinux_listen_to_arp(int interface_index);
