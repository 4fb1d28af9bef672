/* Protobuf's binary encoding (https://protobuf.dev/programming-guides/encoding/) and Confluent's message
 * indexes. A take_ function removes what it returns from the front of `in`, or fails at `path`. */
#ifndef SCHEMA_PROTOBUF_WIRE_H
#define SCHEMA_PROTOBUF_WIRE_H

#include "proto/bytes.h"
#include "schema/protobuf/protobuf.h"
#include <bit>
#include <cstring>
#include <optional>

namespace flotilla::protobuf
{

enum class Wire { VARINT = 0, I64 = 1, LEN = 2, I32 = 5 };

struct Tag {
    int number;
    Wire wire;
};

struct Value {
    uint64_t bits = 0;     /* For all wire types but LEN. */
    std::string_view data; /* For LEN. It points into the input. */
};

/* Returns the wire type of one value of the field. */
Wire wire_of(const Field &field);
Tag take_tag(std::string_view &in, const Path &path);
Value take_value(std::string_view &in, Wire wire, const Path &path);

/* Takes what follows a tag of `field`, which may be a packed list, and calls `visit` with each value. */
template <typename Visit>
void take_values(std::string_view &in, const Field &field, Wire wire, const Path &path, Visit visit)
{
    Wire expected = wire_of(field);
    if (wire == expected)
        return visit(take_value(in, wire, path));
    if (wire != Wire::LEN || !field.is_repeated())
        path.fail(std::string("expected ") + field.type_name() + ", but found wire type " +
                  std::to_string(static_cast<int>(wire)));
    for (std::string_view packed = take_value(in, wire, path).data; !packed.empty();)
        visit(take_value(packed, expected, path));
}

void put_value(std::string &out, Wire wire, Value value);
void put_field(std::string &out, Tag tag, Value value);
void check_output_size(size_t size, const Path &path);

/* Message indexes select a type: a count, then the position at each level of nesting, as zigzag varints.
 * The count 0 selects the first type. */
const Type &take_indexes(std::string_view &in, const pb::FileDescriptor &file);
std::string encode_indexes(const Type &type);
const Type &first_type(const pb::FileDescriptor &file);

/* Returns the length of the longest prefix that is valid UTF-8. */
size_t utf8_prefix(std::string_view text);

std::string to_base64(std::string_view data);
/* Accepts the standard and the URL-safe alphabet, with or without padding, and ignores white space. */
std::optional<std::string> from_base64(std::string_view text);

} // namespace flotilla::protobuf

#endif
