// SPDX-License-Identifier: Apache-2.0
//
// The tester's memif client driver. RX ring overflows are counted by the server.

#include "tester_port.h"

#include <stdio.h>
#include <stdlib.h>

_Static_assert((int)LOAD_BUFFER >= TESTER_LENGTH_MAX, "a frame has one buffer");

struct device {
  struct tester_port port;
  struct load_port* client;
};

static struct load_port* client(struct tester_port* port) { return ((struct device*)port)->client; }

static unsigned claim(struct tester_port* port, uint8_t** buffers, unsigned count) {
  return client(port)->claim(client(port), buffers, count) ? count : 0;
}

static unsigned send_claimed(struct tester_port* port, const uint32_t* lengths, unsigned count) {
  return count > 0 ? load_send_memif(client(port), lengths, count) : 0;
}

static unsigned receive(struct tester_port* port, const uint8_t** frames, uint32_t* lengths) {
  const unsigned count = client(port)->receive(client(port), frames, lengths);
  for (unsigned index = 0; index < count; index++)
    lengths[index] = lengths[index] < LOAD_BUFFER ? lengths[index] : LOAD_BUFFER;
  return count;
}

static void release(struct tester_port* port, unsigned count) {
  client(port)->release(client(port), count);
}

static struct tester_port_status status(struct tester_port* port) {
  const bool is_up = load_is_memif_connected(client(port));
  return (struct tester_port_status){.is_up = is_up, .is_gone = !is_up};
}

static void close_device(struct tester_port* port) {
  load_close_memif(client(port));
  free(port);
}

struct tester* tester_open_memif(const char* socket, char* sentence) {
  struct device* device = malloc(sizeof *device);
  if (!device)
    return tester_fail(sentence, "no memory is left");
  *device = (struct device){{claim, send_claimed, receive, release, status, close_device},
                            load_connect_memif(socket, false)};
  snprintf(sentence, TESTER_SENTENCE_LENGTH, "%s by memif", socket);
  return tester_make(&device->port, sentence);
}
