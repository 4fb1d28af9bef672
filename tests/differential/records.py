"""Builds record batches (format 2), valid or not, and decodes the batches in a Fetch response."""
import gzip
import io
import struct
from typing import NamedTuple

import cramjam
from crc32c import crc32c

from differential.wire import decode_uvarint, encode_uvarint

CODECS = {"none": 0, "gzip": 1, "snappy": 2, "lz4": 3, "zstd": 4}
CODEC_MASK, LOG_APPEND_TIME, TRANSACTIONAL, CONTROL = 0x07, 0x08, 0x10, 0x20  # bits of the batch attributes
TIMESTAMP_MS = 1_600_000_000_000

PREFIX = struct.Struct(">qiibI")  # base offset, length, leader epoch, magic, CRC
HEADER = struct.Struct(">hiqqqhii")  # The fields from attributes to record count; the CRC covers them.
LENGTH_END = 12  # The length field counts the bytes after this position.
SNAPPY_JAVA_MAGIC, SNAPPY_JAVA_HEADER_SIZE = b"\x82SNAPPY\0", 16


class Record(NamedTuple):
    value: bytes | None = b"value"
    key: bytes | None = None
    timestamp_delta: int = 0
    offset_delta: int | None = None  # None: the record's position in the batch
    headers: tuple = ()


def _varint(number):
    return encode_uvarint(number << 1 ^ number >> 63)


def _varbytes(data):
    return _varint(-1) if data is None else _varint(len(data)) + data


def encode_records(records):
    data = b""
    for position, r in enumerate(records):
        offset_delta = position if r.offset_delta is None else r.offset_delta
        headers = b"".join(_varbytes(key) + _varbytes(value) for key, value in r.headers)
        data += _varbytes(b"\0" + _varint(r.timestamp_delta) + _varint(offset_delta) + _varbytes(r.key) +
                          _varbytes(r.value) + _varint(len(r.headers)) + headers)
    return data


def _compress_lz4(data):
    compressor = cramjam.lz4.Compressor(block_linked=False)  # Kafka reads independent blocks only.
    compressor.compress(data)
    return compressor.finish()


def compress(codec, data):
    functions = {"none": bytes, "gzip": lambda d: gzip.compress(d, mtime=0), "snappy": cramjam.snappy.compress_raw,
                 "lz4": _compress_lz4, "zstd": cramjam.zstd.compress}
    return bytes(functions[codec](data))


def _decompress_snappy(data):
    if not data.startswith(SNAPPY_JAVA_MAGIC):
        return cramjam.snappy.decompress_raw(data)
    stream, blocks = io.BytesIO(data[SNAPPY_JAVA_HEADER_SIZE:]), []
    while size := stream.read(4):
        blocks.append(bytes(cramjam.snappy.decompress_raw(stream.read(int.from_bytes(size, "big")))))
    return b"".join(blocks)


def _decompress(codec, data):
    functions = {"none": bytes, "gzip": gzip.decompress, "snappy": _decompress_snappy,
                 "lz4": cramjam.lz4.decompress, "zstd": cramjam.zstd.decompress}
    return bytes(functions[codec](data))


def batch(records=(Record(),), codec="none", *, timestamp=TIMESTAMP_MS, producer=(-1, -1, -1), attributes=0,
          base_offset=0, magic=2, max_timestamp=None, last_offset_delta=None, count=None, payload=None, crc=None):
    """Returns a batch. `producer` is (id, epoch, sequence). The arguments that default to None are derived."""
    if max_timestamp is None:
        max_timestamp = timestamp + max((r.timestamp_delta for r in records), default=0)
    if last_offset_delta is None:
        last_offset_delta = len(records) - 1
    if payload is None:
        payload = compress(codec, encode_records(records))
    body = HEADER.pack(attributes | CODECS[codec], last_offset_delta, timestamp, max_timestamp, *producer,
                       len(records) if count is None else count) + payload
    length = PREFIX.size - LENGTH_END + len(body)
    return PREFIX.pack(base_offset, length, -1, magic, crc32c(body) if crc is None else crc) + body


def _read_varint(stream):
    number = decode_uvarint(stream)
    return number >> 1 ^ -(number & 1)


def _read_varbytes(stream):
    size = _read_varint(stream)
    return None if size < 0 else stream.read(size)


def _decode_record(stream, base_offset, base_timestamp):
    stream.read(1)  # The record attributes are unused.
    timestamp_delta = _read_varint(stream)
    return {"timestamp": "log append time" if base_timestamp is None else base_timestamp + timestamp_delta,
            "offset": base_offset + _read_varint(stream),
            "key": _read_varbytes(stream),
            "value": _read_varbytes(stream),
            "headers": [(_read_varbytes(stream), _read_varbytes(stream)) for _ in range(_read_varint(stream))]}


def _decode_batch(data, origin):
    base_offset, _, _, _, crc = PREFIX.unpack_from(data)
    base_offset -= origin
    if crc != crc32c(data[PREFIX.size:]):
        raise ValueError(f"the batch at offset {base_offset} has a wrong checksum")
    attributes, last_delta, timestamp, max_timestamp, _, epoch, sequence, count = HEADER.unpack_from(data, PREFIX.size)
    if attributes & LOG_APPEND_TIME:
        timestamp = max_timestamp = None
    codec = list(CODECS)[attributes & CODEC_MASK]
    stream = io.BytesIO(_decompress(codec, data[PREFIX.size + HEADER.size:]))
    if attributes & CONTROL:
        # The broker chooses a marker's timestamp, and the coordinator epoch in its value.
        marker = _decode_record(io.BytesIO(_read_varbytes(stream)), base_offset, None) if count else {}
        return {"offset": base_offset, "producer_epoch": epoch, "sequence": sequence, "attributes": attributes,
                "marker": marker.get("key"), "headers": [key for key, _ in marker.get("headers", [])]}
    return {"offset": base_offset, "codec": codec, "max_timestamp": max_timestamp, "producer_epoch": epoch,
            "sequence": sequence, "attributes": attributes & ~CODEC_MASK, "last_offset_delta": last_delta,
            "batch": [_decode_record(io.BytesIO(_read_varbytes(stream)), base_offset, timestamp) for _ in range(count)]}


def decode_batches(data, origin=0):
    """Returns the batches, with offsets relative to `origin`. Like a consumer, it ignores a partial last batch."""
    batches = []
    while len(data) >= PREFIX.size and (size := LENGTH_END + PREFIX.unpack_from(data)[1]) <= len(data):
        batches.append(_decode_batch(data[:size], origin))
        data = data[size:]
    return batches
