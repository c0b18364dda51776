# SPDX-License-Identifier: Apache-2.0
"""One end of a version 3 mesh session on standard input and output.

Arguments: "initiator" or "responder", and the features in hexadecimal. The credential is the public
key. After the handshake, the peer echoes one message with the other end's credential appended.
"""
import signal
import sys

from dissononce.extras.meta.protocol.factory import NoiseProtocolFactory

MESSAGE_MAX = 65535
PAYLOAD_MAX = MESSAGE_MAX - 16
HEADER = b"weave\x03\x03\x00"
NAME = bytes([2, 0, 0, 0, 0, 2])


def write(data):
    sys.stdout.buffer.write(data)
    sys.stdout.buffer.flush()


def send(body):
    write(len(body).to_bytes(4, "big") + body)


def receive():
    return sys.stdin.buffer.read(int.from_bytes(sys.stdin.buffer.read(4), "big"))


def pieces(data, length):
    return [data[start : start + length] for start in range(0, len(data) + 1, length)]


def encrypt(cipher, body):
    return b"".join(cipher.encrypt_with_ad(b"", one) for one in pieces(body, PAYLOAD_MAX))


def decrypt(cipher, body):
    return b"".join(cipher.decrypt_with_ad(b"", one) for one in pieces(body, MESSAGE_MAX))


def main():
    signal.alarm(120)
    is_initiator = sys.argv[1] == "initiator"
    write(HEADER)
    remote = sys.stdin.buffer.read(8)
    remote += sys.stdin.buffer.read(32 * remote[7])
    protocol = NoiseProtocolFactory().get_noise_protocol("Noise_XX_25519_ChaChaPoly_SHA256")
    key = protocol.dh.generate_keypair()
    state = protocol.create_handshakestate()
    prologue = HEADER + remote if is_initiator else remote + HEADER
    state.initialize(protocol.pattern, is_initiator, prologue, s=key)
    introduction = bytearray()
    for index in range(3):
        if (index != 1) == is_initiator:
            message = bytearray()
            ciphers = state.write_message(NAME + key.public.data if index else b"", message)
            send(bytes(message))
        else:
            ciphers = state.read_message(receive(), introduction)
    assert introduction[6:] == state.rs.data
    sending, receiving = ciphers if is_initiator else reversed(ciphers)
    send(encrypt(sending, b"\x00" + bytes.fromhex(sys.argv[2])))
    assert decrypt(receiving, receive())[0] == 0
    send(encrypt(sending, decrypt(receiving, receive()) + bytes(introduction[6:])))


main()
