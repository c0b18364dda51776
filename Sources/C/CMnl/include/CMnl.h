// SPDX-License-Identifier: Apache-2.0
//
// libmnl, and bounds-checked iteration over netlink messages and their attributes.

#pragma once

#include <libmnl/libmnl.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/// One netlink message inside a datagram: its header's fields and where its payload lies.
struct cmnl_message {
  uint16_t type;
  uint16_t flags;
  uint32_t sequence;
  uint32_t port;
  size_t payload_offset;
  size_t payload_length;
  size_t next_offset;
};

/// One attribute inside a payload; `type` has the nesting and byte order flags removed.
struct cmnl_attribute {
  uint16_t type;
  size_t payload_offset;
  size_t payload_length;
  size_t next_offset;
};

/// Finds the message at `offset`; false if no whole message is there.
bool cmnl_message_at(const void* bytes, size_t length, size_t offset, struct cmnl_message* message);

/// Finds the attribute at `offset`; false if no whole attribute is there.
bool cmnl_attribute_at(const void* bytes, size_t length, size_t offset,
                       struct cmnl_attribute* attribute);
