// SPDX-License-Identifier: Apache-2.0

#include "CCurl.h"

#include <curl/curl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/select.h>

// Far more than libcurl reads in one `curl_multi_perform`.
enum { piece_length_max = 32 << 20 };

struct ccurl_transfer {
  CURLM* multi;
  CURL* easy;
  struct curl_slist* fields;
  uint8_t* bytes;
  size_t length;
  char failure[CURL_ERROR_SIZE];
};

// Returning less than `count` ends the transfer with an error.
static size_t keep(char* bytes, size_t one, size_t count, void* context) {
  (void)one;
  ccurl_transfer* transfer = context;
  if (count == 0 || count > piece_length_max - transfer->length)
    return 0;
  uint8_t* longer = realloc(transfer->bytes, transfer->length + count);
  if (!longer)
    return 0;
  memcpy(longer + transfer->length, bytes, count);
  transfer->bytes = longer;
  transfer->length += count;
  return count;
}

#define SET(option, value) (curl_easy_setopt(transfer->easy, CURLOPT_##option, value) == CURLE_OK)

static bool set_trust(ccurl_transfer* transfer, const char* authority, const char* token) {
  return SET(PROTOCOLS_STR, "https") && SET(PROXY, "") && SET(CAINFO, authority) &&
         SET(CAPATH, NULL) && SET(SSL_VERIFYPEER, 1L) && SET(SSL_VERIFYHOST, 2L) &&
         SET(SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2) && SET(HTTPAUTH, CURLAUTH_BEARER) &&
         SET(XOAUTH2_BEARER, token);
}

// A Kubernetes watch can be idle for minutes, so only TCP keepalives detect a dead server.
static bool set_times(ccurl_transfer* transfer, long seconds) {
  return SET(TIMEOUT, seconds) && SET(CONNECTTIMEOUT, 10L) && SET(TCP_KEEPALIVE, 1L) &&
         SET(TCP_KEEPIDLE, 15L) && SET(TCP_KEEPINTVL, 5L);
}

static bool set_body(ccurl_transfer* transfer, const char* body, bool is_patch) {
  const char* type = is_patch ? "Content-Type: application/strategic-merge-patch+json"
                              : "Content-Type: application/json";
  transfer->fields = curl_slist_append(NULL, type);
  return transfer->fields && SET(HTTPHEADER, transfer->fields) &&
         SET(CUSTOMREQUEST, is_patch ? "PATCH" : "POST") && SET(COPYPOSTFIELDS, body);
}

ccurl_transfer* ccurl_open(const char* url, const char* authority, const char* token,
                           const char* body, bool is_patch, long seconds) {
  ccurl_transfer* transfer = calloc(1, sizeof *transfer);
  if (!transfer)
    return NULL;
  transfer->easy = curl_easy_init();
  transfer->multi = curl_multi_init();
  if (transfer->easy && transfer->multi && SET(URL, url) && SET(USERAGENT, "weft-kube") &&
      SET(HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1) && SET(ERRORBUFFER, transfer->failure) &&
      SET(WRITEFUNCTION, keep) && SET(WRITEDATA, transfer) &&
      set_trust(transfer, authority, token) && set_times(transfer, seconds) &&
      (!body || set_body(transfer, body, is_patch)) &&
      curl_multi_add_handle(transfer->multi, transfer->easy) == CURLM_OK) {
    return transfer;
  }
  ccurl_close(transfer);
  return NULL;
}

ccurl_progress ccurl_advance(ccurl_transfer* transfer, int milliseconds) {
  int running = 0, waiting = 0;
  transfer->length = 0;
  CURLMcode code = curl_multi_poll(transfer->multi, NULL, 0, milliseconds, NULL);
  if (code == CURLM_OK)
    code = curl_multi_perform(transfer->multi, &running);
  ccurl_progress progress = {
      .bytes = transfer->bytes, .length = transfer->length, .is_over = running == 0};
  curl_easy_getinfo(transfer->easy, CURLINFO_RESPONSE_CODE, &progress.status);
  curl_off_t retry_after = 0;
  curl_easy_getinfo(transfer->easy, CURLINFO_RETRY_AFTER, &retry_after);
  progress.retry_after = retry_after;
  const CURLMsg* end = curl_multi_info_read(transfer->multi, &waiting);
  if (code != CURLM_OK) {
    progress.failure = curl_multi_strerror(code);
  } else if (end && end->data.result != CURLE_OK) {
    progress.failure =
        transfer->failure[0] ? transfer->failure : curl_easy_strerror(end->data.result);
  }
  return progress;
}

void ccurl_wait(ccurl_transfer* const* transfers, size_t count, int milliseconds) {
  fd_set reading, writing, failing;
  FD_ZERO(&reading);
  FD_ZERO(&writing);
  FD_ZERO(&failing);
  int highest = -1;
  long patience = milliseconds;
  for (size_t index = 0; index < count; index++) {
    int own = -1;
    long due = -1;
    curl_multi_fdset(transfers[index]->multi, &reading, &writing, &failing, &own);
    curl_multi_timeout(transfers[index]->multi, &due);
    // libcurl has no socket to wait on yet and must be polled again soon.
    if (own < 0 && (due < 0 || due > 50))
      due = 50;
    highest = own > highest ? own : highest;
    patience = due >= 0 && due < patience ? due : patience;
  }
  struct timeval time = {.tv_sec = patience / 1000, .tv_usec = patience % 1000 * 1000};
  select(highest + 1, &reading, &writing, &failing, &time);
}

void ccurl_close(ccurl_transfer* transfer) {
  curl_multi_remove_handle(transfer->multi, transfer->easy);
  curl_easy_cleanup(transfer->easy);
  curl_multi_cleanup(transfer->multi);
  curl_slist_free_all(transfer->fields);
  free(transfer->bytes);
  free(transfer);
}
