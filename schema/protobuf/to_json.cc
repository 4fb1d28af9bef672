/* Converts a message to ProtoJSON (https://protobuf.dev/programming-guides/json/). */
#include "schema/protobuf/wire.h"
#include <charconv>
#include <cmath>
#include <google/protobuf/util/field_mask_util.h>
#include <google/protobuf/util/time_util.h>

namespace flotilla::protobuf
{
namespace
{

/* All occurrences of one field. Of a singular scalar the last counts, and those of a message are merged. */
using Values = std::vector<Value>;
using Fields = std::vector<Values>; /* In the order of declaration. */

Value last(const Values &values)
{
    return values.empty() ? Value{} : values.back();
}

std::string integer_text(const Field &field, uint64_t bits)
{
    switch (field.type()) {
    case Field::TYPE_BOOL:
        return bits != 0 ? "true" : "false";
    case Field::TYPE_SINT32:
        return std::to_string(zigzag_decode(static_cast<uint32_t>(bits)));
    case Field::TYPE_SINT64:
        return std::to_string(zigzag_decode(bits));
    case Field::TYPE_UINT32:
    case Field::TYPE_FIXED32:
        return std::to_string(static_cast<uint32_t>(bits));
    case Field::TYPE_UINT64:
    case Field::TYPE_FIXED64:
        return std::to_string(bits);
    case Field::TYPE_INT64:
    case Field::TYPE_SFIXED64:
        return std::to_string(static_cast<int64_t>(bits));
    default:
        return std::to_string(static_cast<int32_t>(bits));
    }
}

template <typename Real> std::string real_text(Real value)
{
    if (std::isnan(value))
        return "\"NaN\"";
    if (std::isinf(value))
        return value > 0 ? "\"Infinity\"" : "\"-Infinity\"";
    /* Parsers read plain digits as an integer, which has no negative zero and can overflow. */
    bool needs_exponent = std::abs(value) >= 1e15 || (value == 0 && std::signbit(value));
    char text[32];
    return {text, needs_exponent
                      ? std::to_chars(text, std::end(text), value, std::chars_format::scientific).ptr
                      : std::to_chars(text, std::end(text), value).ptr};
}

template <typename Time> std::string time_text(JsonForm form, const Fields &fields, const Path &path)
{
    Time time;
    time.set_seconds(static_cast<int64_t>(last(fields[0]).bits));
    time.set_nanos(static_cast<int32_t>(last(fields[1]).bits));
    if (!is_valid_time(form, time.seconds(), time.nanos()))
        path.fail("the time is out of range");
    return pb::util::TimeUtil::ToString(time);
}

std::string mask_text(const Values &names, const Path &path)
{
    pb::FieldMask mask;
    for (Value name : names)
        mask.add_paths(std::string(name.data));
    std::string text;
    if (!pb::util::FieldMaskUtil::ToJsonString(mask, &text))
        path.fail("the field mask has a name that is not in snake case");
    return text;
}

/* Writes messages that have passed validate(). */
class Writer
{
  public:
    Writer(std::string &target, schema_work &limit) : out(target), work(limit) {}

    void write_message(const Type &type, const Values &parts, const Path &path)
    {
        Fields fields = split(type, parts, path);
        switch (JsonForm form = json_form(type)) {
        case JsonForm::OBJECT:
            out += '{';
            write_members(type, fields, path);
            out += '}';
            return;
        case JsonForm::WRAPPER:
            return write_field(*type.field(0), fields[0], path);
        case JsonForm::VALUE:
            for (int i = 0; i < type.field_count(); i++)
                if (const Values &values = fields[static_cast<size_t>(i)]; !values.empty())
                    return write_field(*type.field(i), values, path.child(type.field(i)->name()));
            out += "null";
            return;
        case JsonForm::ANY:
            return write_any(type, last(fields[0]).data, last(fields[1]), path);
        case JsonForm::TIMESTAMP:
            return write_string(time_text<pb::Timestamp>(form, fields, path), path);
        case JsonForm::DURATION:
            return write_string(time_text<pb::Duration>(form, fields, path), path);
        case JsonForm::FIELD_MASK:
            return write_string(mask_text(fields[0], path), path);
        }
    }

  private:
    Fields split(const Type &type, const Values &parts, const Path &path)
    {
        spend(work, 2 + static_cast<size_t>(type.field_count()) / 4, path);
        Fields fields(static_cast<size_t>(type.field_count()));
        std::vector<Values *> chosen(static_cast<size_t>(type.real_oneof_decl_count()));
        for (Value part : parts) {
            for (std::string_view in = part.data; !in.empty();) {
                Tag tag = take_tag(in, path);
                const Field *field = type.FindFieldByNumber(tag.number);
                if (field == nullptr) {
                    take_value(in, tag.wire, path);
                    continue;
                }
                Values &values = fields[static_cast<size_t>(field->index())];
                if (const pb::OneofDescriptor *oneof = field->real_containing_oneof()) {
                    Values *earlier = std::exchange(chosen[static_cast<size_t>(oneof->index())], &values);
                    if (earlier != nullptr && earlier != &values)
                        earlier->clear();
                }
                take_values(in, *field, tag.wire, path, [&](Value value) {
                    spend(work, 1, path);
                    values.push_back(value);
                });
            }
        }
        return fields;
    }

    void write_separator(const Path &path)
    {
        check_output_size(out.size(), path);
        if (out.back() != '{' && out.back() != '[')
            out += ',';
    }

    void write_key(std::string_view key, const Path &path)
    {
        write_separator(path);
        write_string(key, path);
        out += ':';
    }

    void write_string(std::string_view text, const Path &path)
    {
        constexpr char HEX[] = "0123456789abcdef";
        spend(work, 1 + 4 * text.size() / BYTES_PER_STEP, path);
        out += '"';
        for (char c : text) {
            if (static_cast<unsigned char>(c) < ' ') {
                out += {'\\', 'u', '0', '0', HEX[c >> 4], HEX[c & 15]};
                check_output_size(out.size(), path);
            } else if (c == '"' || c == '\\') {
                out += {'\\', c};
            } else {
                out += c;
            }
        }
        out += '"';
    }

    void write_base64(std::string_view data, const Path &path)
    {
        check_output_size(data.size(), path);
        write_string(to_base64(data), path);
    }

    void write_members(const Type &type, const Fields &fields, const Path &path)
    {
        for (int i = 0; i < type.field_count(); i++) {
            const Field &field = *type.field(i);
            const Values &values = fields[static_cast<size_t>(i)];
            if (values.empty() && field.has_presence())
                continue;
            write_key(field.name(), path);
            write_field(field, values, path.child(field.name()));
        }
    }

    void write_field(const Field &field, const Values &values, const Path &path)
    {
        const Type *type = field.message_type();
        if (field.is_map())
            return write_map(*type, values, path);
        if (!field.is_repeated())
            return type != nullptr ? write_message(*type, values, path)
                                   : write_scalar(field, last(values), path);
        out += '[';
        for (size_t i = 0; i < values.size(); i++) {
            write_separator(path);
            if (type != nullptr)
                write_message(*type, {values[i]}, path.element(i));
            else
                write_scalar(field, values[i], path.element(i));
        }
        out += ']';
    }

    void write_map(const Type &entry_type, const Values &entries, const Path &path)
    {
        const Field &key_field = *entry_type.map_key();
        std::map<std::string, Values> members; /* The last entry with a key replaces the earlier ones. */
        for (Value entry : entries) {
            Fields fields = split(entry_type, {entry}, path);
            Value key = last(fields[0]);
            bool is_text = key_field.type() == Field::TYPE_STRING;
            members[is_text ? std::string(key.data) : integer_text(key_field, key.bits)] =
                std::move(fields[1]);
        }
        out += '{';
        for (const auto &[key, values] : members) {
            write_key(key, path);
            write_field(*entry_type.map_value(), values, path.child(key));
        }
        out += '}';
    }

    void write_scalar(const Field &field, Value value, const Path &path)
    {
        switch (field.cpp_type()) {
        case Field::CPPTYPE_STRING:
            return field.type() == Field::TYPE_BYTES ? write_base64(value.data, path)
                                                     : write_string(value.data, path);
        case Field::CPPTYPE_INT64:
        case Field::CPPTYPE_UINT64:
            return write_string(integer_text(field, value.bits), path);
        case Field::CPPTYPE_DOUBLE:
            out += real_text(std::bit_cast<double>(value.bits));
            return;
        case Field::CPPTYPE_FLOAT:
            out += real_text(std::bit_cast<float>(static_cast<uint32_t>(value.bits)));
            return;
        case Field::CPPTYPE_ENUM:
            if (is_null_value(field))
                out += "null";
            else if (auto *symbol = field.enum_type()->FindValueByNumber(static_cast<int>(value.bits)))
                write_string(symbol->name(), path);
            else
                out += integer_text(field, value.bits);
            return;
        default:
            out += integer_text(field, value.bits);
        }
    }

    void write_any(const Type &any, std::string_view url, Value packed, const Path &path)
    {
        if (url.empty() && packed.data.empty()) {
            out += "{}";
            return;
        }
        out += "{\"@type\":";
        write_string(url, path);
        if (const Type *type = find_packed_type(any, url); type == nullptr) {
            write_key("@value", path);
            write_base64(packed.data, path);
        } else {
            validate(*type, packed.data, work, path);
            if (json_form(*type) == JsonForm::OBJECT) {
                write_members(*type, split(*type, {packed}, path), path);
            } else {
                write_key("value", path);
                write_message(*type, {packed}, path.child("value"));
            }
        }
        out += '}';
    }

    std::string &out;
    schema_work &work;
};

} // namespace

std::string to_json(const Type &type, std::string_view message, schema_work &work)
{
    validate(type, message, work);
    std::string json;
    Writer(json, work).write_message(type, {Value{0, message}}, {});
    check_output_size(json.size(), {});
    return json;
}

} // namespace flotilla::protobuf
