// SPDX-License-Identifier: Apache-2.0

#include "CMnl.h"

#include <limits.h>

bool cmnl_message_at(const void* bytes, size_t length, size_t offset,
                     struct cmnl_message* message) {
  if (length > INT_MAX || offset > length || length - offset < sizeof(struct nlmsghdr)) {
    return false;
  }
  size_t left = length - offset;
  const struct nlmsghdr* header = (const void*)((const char*)bytes + offset);
  // libmnl compares lengths as int, so that one above INT_MAX would pass.
  if (header->nlmsg_len > left || !mnl_nlmsg_ok(header, (int)left)) {
    return false;
  }
  size_t step = MNL_ALIGN((size_t)header->nlmsg_len);
  message->type = header->nlmsg_type;
  message->flags = header->nlmsg_flags;
  message->sequence = header->nlmsg_seq;
  message->port = header->nlmsg_pid;
  message->payload_offset = offset + MNL_NLMSG_HDRLEN;
  message->payload_length = mnl_nlmsg_get_payload_len(header);
  message->next_offset = step < left ? offset + step : length;
  return true;
}

bool cmnl_attribute_at(const void* bytes, size_t length, size_t offset,
                       struct cmnl_attribute* attribute) {
  if (length > INT_MAX || offset > length) {
    return false;
  }
  size_t left = length - offset;
  const struct nlattr* header = (const void*)((const char*)bytes + offset);
  if (left < sizeof *header || !mnl_attr_ok(header, (int)left)) {
    return false;
  }
  size_t step = MNL_ALIGN((size_t)mnl_attr_get_len(header));
  attribute->type = mnl_attr_get_type(header);
  attribute->payload_offset = offset + MNL_ATTR_HDRLEN;
  attribute->payload_length = mnl_attr_get_payload_len(header);
  attribute->next_offset = step < left ? offset + step : length;
  return true;
}
