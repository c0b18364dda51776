// SPDX-License-Identifier: Apache-2.0
//
// AES-256-GCM for x86-64 CPUs with VAES, VPCLMULQDQ and AVX2. The functions follow the contracts of
// their counterparts in `CCiphers.h`.

#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "CCiphers.h"

/// Whether the CPU and the operating system support the other functions.
bool cciphers_vaes_is_supported(void);

void cciphers_vaes_expand(const uint8_t* key, void* expanded);

void cciphers_vaes_seal(const void* expanded, const uint8_t* nonce, const uint8_t* associated,
                        uint64_t associated_length, const uint8_t* source, uint8_t* text,
                        uint64_t length, uint8_t* tag);

bool cciphers_vaes_open(const void* expanded, const uint8_t* nonce, const uint8_t* associated,
                        uint64_t associated_length, uint8_t* text, uint64_t length,
                        const uint8_t* tag);

/// Whether the CPU and the operating system also support the following functions, which use
/// AVX-512 and the keys of `cciphers_vaes_expand`.
bool cciphers_avx512_is_supported(void);

void cciphers_avx512_seal(const void* expanded, const uint8_t* nonce, const uint8_t* associated,
                          uint64_t associated_length, const uint8_t* source, uint8_t* text,
                          uint64_t length, uint8_t* tag);

bool cciphers_avx512_open(const void* expanded, const uint8_t* nonce, const uint8_t* associated,
                          uint64_t associated_length, uint8_t* text, uint64_t length,
                          const uint8_t* tag);

void cciphers_avx512_seal_short(const void* expanded, uint32_t salt, uint32_t spi,
                                const struct cciphers_esp_payload* payloads, size_t count);
