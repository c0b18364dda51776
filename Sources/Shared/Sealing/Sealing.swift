// SPDX-License-Identifier: Apache-2.0

// Keys and authenticated encryption, built on libsodium and Intel's IPsec library.
//
// `Password`, `KeyPair` and `SessionKey` store their secrets in `SecretBytes`, which are never
// printed and are zeroed on release. `SecretBox` encrypts single messages.
//
// A `FrameKey` is the key for one direction of a link and one `CipherSuite`. `FrameKeys`, shared by
// all workers, encrypts and decrypts a `CryptoBatch` in place; `DatagramEncryptor` encrypts out of
// place. Both use:
//
// - `KeyTable`: an array of `KeySlot`s, each with `KeyAttributes`, the key, `KeyUsageCounters` and
//   `SharedReplayWindow`s.
// - `CryptoPass`: processes a batch, grouped by key with `PacketGrouper`.
// - `PacketCipher`: processes one packet according to `EncryptedPacketLayout`, using
//   `SecretBoxPacket`, `ExtendedSequenceNumber` and `CipherScratchMemory`.
