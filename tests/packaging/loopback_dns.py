"""A DNS server on 127.0.0.1 that resolves every name to 127.0.0.1. It moves to the background once it listens."""
import os
import socket
import struct

TYPE_A, CLASS_IN, HEADER_SIZE = 1, 1, 12
RESPONSE_FLAGS = 0x8180
POINTER_TO_QUESTION = 0xC000 | HEADER_SIZE

server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
server.bind(("127.0.0.1", 53))
if os.fork() != 0:
    os._exit(0)
while True:
    query, client = server.recvfrom(512)
    question = query[HEADER_SIZE:query.index(0, HEADER_SIZE) + 5]
    records = []
    if question.endswith(struct.pack(">HH", TYPE_A, CLASS_IN)):
        records.append(struct.pack(">HHHIH4B", POINTER_TO_QUESTION, TYPE_A, CLASS_IN, 0, 4, 127, 0, 0, 1))
    header = query[:2] + struct.pack(">5H", RESPONSE_FLAGS, 1, len(records), 0, 0)
    server.sendto(header + question + b"".join(records), client)
