"""Frames of the native and the peer protocol, for tests that pose as a client or a node."""
import contextlib
import socket
import struct

from support.versions import PEER_PROTOCOL_VERSION


def varint(number):
    out = b""
    while number > 127:
        out += bytes([number & 127 | 128])
        number >>= 7
    return out + bytes([number])


def frame(kind, header):
    return struct.pack("<IIHH4sQ", 20 + len(header), len(header), kind, 0, b"FLTL", 1) + header


def send_garbage_as_peer(node, port, cluster_id, peer):
    """Performs the handshake as node `peer`, which must be down, and sends a malformed Raft message."""
    version = varint(PEER_PROTOCOL_VERSION)
    hello = b"".join((b"\x08" + version, b"\x10" + version, b"\x1a" + varint(len(cluster_id)) + cluster_id, b"\x20" + varint(peer),
                      b"\x28" + varint(node), b"\x31" + struct.pack("<Q", 7),
                      b"\x48" + varint(1000)))  # max_feature_level: accepts the level of any cluster
    peer_hello, peer_raft = 64, 65  # proto/frame.h
    with socket.create_connection(("127.0.0.1", port)) as s:
        s.sendall(frame(peer_hello, hello))
        s.settimeout(60)
        s.recv(4096)
        s.sendall(frame(peer_raft, b"\xff\xff\xff\xff"))
        # Closing a socket with unread data resets the connection, and the node might then never read the message.
        s.shutdown(socket.SHUT_WR)
        with contextlib.suppress(ConnectionResetError):
            while s.recv(4096):
                pass
