#include "schema/protobuf/wire.h"
#include <openssl/evp.h>

extern "C" {
#include "proto/util/utf8.h"
}

namespace flotilla::protobuf
{
namespace
{

constexpr size_t TAG_SIZE_MAX = 5;

std::string_view take_bytes(std::string_view &in, uint64_t size, const Path &path)
{
    if (size > in.size())
        path.fail("the data ends in the middle of a value");
    std::string_view taken(in.data(), size);
    in.remove_prefix(size);
    return taken;
}

uint64_t take_varint(std::string_view &in, const Path &path, size_t size_max = VARINT_MAX_SIZE)
{
    uint64_t value = 0;
    for (size_t i = 0; i < size_max; i++) {
        uint64_t byte = static_cast<uint8_t>(take_bytes(in, 1, path)[0]);
        value |= (byte & 0x7f) << (7 * i);
        if (byte < 0x80)
            return value;
    }
    path.fail("a varint is too long");
}

void put_varint(std::string &out, uint64_t value)
{
    for (; value >= 0x80; value >>= 7)
        out += static_cast<char>(value | 0x80);
    out += static_cast<char>(value);
}

} // namespace

Wire wire_of(const Field &field)
{
    switch (field.type()) {
    case Field::TYPE_STRING:
    case Field::TYPE_BYTES:
    case Field::TYPE_MESSAGE:
        return Wire::LEN;
    case Field::TYPE_DOUBLE:
    case Field::TYPE_FIXED64:
    case Field::TYPE_SFIXED64:
        return Wire::I64;
    case Field::TYPE_FLOAT:
    case Field::TYPE_FIXED32:
    case Field::TYPE_SFIXED32:
        return Wire::I32;
    default:
        return Wire::VARINT;
    }
}

Tag take_tag(std::string_view &in, const Path &path)
{
    uint64_t tag = take_varint(in, path, TAG_SIZE_MAX), number = tag >> 3;
    if (number == 0 || number > Field::kMaxNumber)
        path.fail(std::to_string(number) + " is not a valid field number");
    return {static_cast<int>(number), static_cast<Wire>(tag & 7)};
}

Value take_value(std::string_view &in, Wire wire, const Path &path)
{
    switch (wire) {
    case Wire::VARINT:
        return {take_varint(in, path), {}};
    case Wire::I64:
        return {load_le64(take_bytes(in, 8, path).data()), {}};
    case Wire::I32:
        return {load_le32(take_bytes(in, 4, path).data()), {}};
    case Wire::LEN:
        return {0, take_bytes(in, take_varint(in, path, TAG_SIZE_MAX), path)};
    }
    path.fail("wire type " + std::to_string(static_cast<int>(wire)) + " is not supported");
}

void put_value(std::string &out, Wire wire, Value value)
{
    if (wire == Wire::VARINT) {
        put_varint(out, value.bits);
    } else if (wire == Wire::LEN) {
        put_varint(out, value.data.size());
        out += value.data;
    } else {
        char fixed[8];
        store_le64(fixed, value.bits);
        out.append(fixed, wire == Wire::I64 ? 8 : 4);
    }
}

void put_field(std::string &out, Tag tag, Value value)
{
    put_varint(out, static_cast<uint64_t>(tag.number) << 3 | static_cast<uint64_t>(tag.wire));
    put_value(out, tag.wire, value);
}

void check_output_size(size_t size, const Path &path)
{
    if (size > SCHEMA_OUTPUT_MAX)
        path.fail("the result exceeds " + std::to_string(SCHEMA_OUTPUT_MAX) + " bytes", ERR_TOO_LARGE);
}

const Type &first_type(const pb::FileDescriptor &file)
{
    if (file.message_type_count() == 0)
        Path().fail("the schema defines no message");
    return *file.message_type(0);
}

const Type &take_indexes(std::string_view &in, const pb::FileDescriptor &file)
{
    const Path path;
    int64_t count = zigzag_decode(take_varint(in, path));
    if (count < 0)
        path.fail("the number of message indexes is negative");
    const Type *type = nullptr;
    for (; count > 0; count--) {
        int64_t index = zigzag_decode(take_varint(in, path));
        if (index < 0 || index >= (type != nullptr ? type->nested_type_count() : file.message_type_count()))
            path.fail("the schema has no message with the index " + std::to_string(index));
        int position = static_cast<int>(index);
        type = type != nullptr ? type->nested_type(position) : file.message_type(position);
    }
    return type != nullptr ? *type : first_type(file);
}

std::string encode_indexes(const Type &type)
{
    std::vector<int> indexes;
    if (&type != &first_type(*type.file()))
        for (const Type *level = &type; level != nullptr; level = level->containing_type())
            indexes.push_back(level->index());
    std::string out;
    put_varint(out, zigzag_encode(static_cast<int64_t>(indexes.size())));
    for (; !indexes.empty(); indexes.pop_back())
        put_varint(out, zigzag_encode(indexes.back()));
    return out;
}

size_t utf8_prefix(std::string_view text)
{
    return utf8_span(text.data(), text.size());
}

std::string to_base64(std::string_view data)
{
    std::string text((data.size() + 2) / 3 * 4, '\0'); /* OpenSSL also writes the string's terminator. */
    EVP_EncodeBlock(reinterpret_cast<unsigned char *>(text.data()),
                    reinterpret_cast<const unsigned char *>(data.data()), static_cast<int>(data.size()));
    return text;
}

std::optional<std::string> from_base64(std::string_view text)
{
    std::string digits;
    for (char c : text)
        if (!std::isspace(static_cast<unsigned char>(c)))
            digits += c == '-' ? '+' : c == '_' ? '/' : c;
    size_t count = std::min(digits.find('='), digits.size()), padding = -count % 4;
    if (padding == 3 || (count < digits.size() && digits.substr(count) != std::string(padding, '=')))
        return std::nullopt;
    digits.resize(count + padding, '=');
    std::string data(digits.size() / 4 * 3, '\0');
    if (EVP_DecodeBlock(reinterpret_cast<unsigned char *>(data.data()),
                        reinterpret_cast<const unsigned char *>(digits.data()),
                        static_cast<int>(digits.size())) != static_cast<int>(data.size()))
        return std::nullopt;
    data.resize(data.size() - padding);
    return data;
}

} // namespace flotilla::protobuf
