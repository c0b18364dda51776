// SPDX-License-Identifier: Apache-2.0
//
// AES-256-GCM for x86-64 CPUs with VAES, VPCLMULQDQ and AVX2. The functions follow the contracts of
// their counterparts in `CCiphers.h`.

#pragma once

#include <stdbool.h>
#include <stdint.h>

/// Whether the CPU and the operating system support the other functions.
bool cciphers_vaes_is_supported(void);

void cciphers_vaes_expand(const uint8_t* key, void* expanded);

void cciphers_vaes_seal(const void* expanded, const uint8_t* nonce, const uint8_t* associated,
                        uint64_t associated_length, const uint8_t* source, uint8_t* text,
                        uint64_t length, uint8_t* tag);

bool cciphers_vaes_open(const void* expanded, const uint8_t* nonce, const uint8_t* associated,
                        uint64_t associated_length, uint8_t* text, uint64_t length,
                        const uint8_t* tag);
