/* Converts ProtoJSON (https://protobuf.dev/programming-guides/json/) to a message. Fields are written by
 * number and map entries by key, so that equal record keys have equal bytes and reach the same partition. */
#include "schema/protobuf/wire.h"
#include <charconv>
#include <cmath>
#include <google/protobuf/util/field_mask_util.h>
#include <google/protobuf/util/time_util.h>
#include <jansson.h>

namespace flotilla::protobuf
{
namespace
{

using Json = std::unique_ptr<json_t, void (*)(json_t *)>;

std::string_view string_of(const json_t *json, const Path &path)
{
    if (!json_is_string(json))
        path.fail("expected a string");
    return {json_string_value(json), json_string_length(json)};
}

std::string bytes_of(const json_t *json, const Path &path)
{
    std::optional<std::string> data = from_base64(string_of(json, path));
    if (!data)
        path.fail("expected base64");
    return std::move(*data);
}

std::map<std::string_view, json_t *> members_of(json_t *json, const Path &path)
{
    if (!json_is_object(json))
        path.fail("expected an object");
    std::map<std::string_view, json_t *> members;
    for (void *at = json_object_iter(json); at != nullptr; at = json_object_iter_next(json, at))
        members[json_object_iter_key(at)] = json_object_iter_value(at);
    return members;
}

template <typename Number> bool parse_number(std::string_view text, Number &number)
{
    auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
    return error == std::errc() && end == text.data() + text.size();
}

template <typename Integer> Integer integer_of(const json_t *json, const Path &path)
{
    constexpr double EXACT_LIMIT = 0x1p53; /* From here on, the parser may have rounded the number. */
    std::string text;
    if (json_is_string(json))
        text = string_of(json, path);
    else if (json_is_integer(json))
        text = std::to_string(json_integer_value(json));
    else if (double real = json_real_value(json);
             json_is_real(json) && real == std::trunc(real) && std::abs(real) < EXACT_LIMIT)
        text = std::to_string(static_cast<int64_t>(real));
    Integer value = 0;
    if (!parse_number(text, value))
        path.fail("expected an integer from " + std::to_string(std::numeric_limits<Integer>::min()) + " to " +
                  std::to_string(std::numeric_limits<Integer>::max()));
    return value;
}

template <typename Real> Real real_of(const json_t *json, const Path &path)
{
    double value = json_number_value(json);
    if (!json_is_number(json) && !(json_is_string(json) && parse_number(string_of(json, path), value)))
        path.fail("expected a number");
    if (std::isfinite(value) && std::isinf(static_cast<Real>(value)))
        path.fail("the number is too large for a float");
    return static_cast<Real>(value);
}

int enum_of(const Field &field, const json_t *json, const Path &path)
{
    if (json_is_null(json) && is_null_value(field))
        return 0;
    if (json_is_number(json))
        return integer_of<int32_t>(json, path);
    std::string name(string_of(json, path));
    const pb::EnumValueDescriptor *symbol = field.enum_type()->FindValueByName(name);
    if (symbol == nullptr)
        path.fail(field.enum_type()->full_name() + " has no value named " + name);
    return symbol->number();
}

/* Encodes a value whose wire type is not LEN. */
uint64_t bits_of(const Field &field, const json_t *json, const Path &path)
{
    switch (field.type()) {
    case Field::TYPE_BOOL:
        if (!json_is_boolean(json))
            path.fail("expected true or false");
        return json_is_true(json);
    case Field::TYPE_ENUM:
        return static_cast<uint64_t>(enum_of(field, json, path));
    case Field::TYPE_DOUBLE:
        return std::bit_cast<uint64_t>(real_of<double>(json, path));
    case Field::TYPE_FLOAT:
        return std::bit_cast<uint32_t>(real_of<float>(json, path));
    case Field::TYPE_SINT32:
        return zigzag_encode(integer_of<int32_t>(json, path));
    case Field::TYPE_SINT64:
        return zigzag_encode(integer_of<int64_t>(json, path));
    case Field::TYPE_UINT32:
    case Field::TYPE_FIXED32:
        return integer_of<uint32_t>(json, path);
    case Field::TYPE_UINT64:
    case Field::TYPE_FIXED64:
        return integer_of<uint64_t>(json, path);
    case Field::TYPE_INT64:
    case Field::TYPE_SFIXED64:
        return static_cast<uint64_t>(integer_of<int64_t>(json, path));
    default:
        return static_cast<uint64_t>(integer_of<int32_t>(json, path));
    }
}

std::string encode_timestamp(const json_t *json, const Path &path)
{
    std::string text(string_of(json, path));
    pb::Timestamp time;
    if (text.find('\0') != text.npos || !pb::util::TimeUtil::FromString(text, &time) ||
        !is_valid_time(JsonForm::TIMESTAMP, time.seconds(), time.nanos()))
        path.fail("expected a time such as 2024-05-01T12:00:00Z");
    return time.SerializeAsString();
}

std::string encode_duration(const json_t *json, const Path &path)
{
    std::string text(string_of(json, path));
    size_t point = text.find('.');
    /* The library misreads a fraction of more than nine digits. */
    bool too_precise = point != text.npos && text.size() - point > strlen(".123456789s");
    pb::Duration time;
    if (too_precise || !pb::util::TimeUtil::FromString(text, &time) ||
        !is_valid_time(JsonForm::DURATION, time.seconds(), time.nanos()))
        path.fail("expected a time such as 1.5s");
    return time.SerializeAsString();
}

std::string encode_mask(const json_t *json, const Path &path)
{
    pb::FieldMask mask;
    if (!pb::util::FieldMaskUtil::FromJsonString(std::string(string_of(json, path)), &mask))
        path.fail("expected field names in camel case, separated by commas");
    return mask.SerializeAsString();
}

/* Returns the name of the field of google.protobuf.Value that holds this kind of value. */
const char *kind_of(const json_t *json)
{
    switch (json_typeof(json)) {
    case JSON_OBJECT:
        return "struct_value";
    case JSON_ARRAY:
        return "list_value";
    case JSON_STRING:
        return "string_value";
    case JSON_NULL:
        return "null_value";
    default:
        return json_is_number(json) ? "number_value" : "bool_value";
    }
}

/* Returns whether null is a value of the field. For other fields it means absence. */
bool holds_null(const Field &field)
{
    const Type *type = field.message_type();
    return !field.is_repeated() &&
           (type != nullptr ? json_form(*type) == JsonForm::VALUE : is_null_value(field));
}

class Encoder
{
  public:
    explicit Encoder(schema_work &limit) : work(limit) {}

    std::string encode_message(const Type &type, json_t *json, const Path &path)
    {
        std::string out;
        switch (json_form(type)) {
        case JsonForm::OBJECT:
            return encode_object(type, json, path);
        case JsonForm::ANY:
            return encode_any(type, json, path);
        case JsonForm::TIMESTAMP:
            return encode_timestamp(json, path);
        case JsonForm::DURATION:
            return encode_duration(json, path);
        case JsonForm::FIELD_MASK:
            return encode_mask(json, path);
        case JsonForm::WRAPPER:
            put_member(out, *type.field(0), json, path);
            break;
        case JsonForm::VALUE:
            put_member(out, *type.FindFieldByName(kind_of(json)), json, path.child(kind_of(json)));
            break;
        }
        return out;
    }

  private:
    const Field &find_field(const Type &type, const Path &member)
    {
        if (const Field *field = type.FindFieldByName(std::string(member.name)))
            return *field;
        spend(work, static_cast<size_t>(type.field_count()) / 8, member);
        for (int i = 0; i < type.field_count(); i++)
            if (type.field(i)->json_name() == member.name)
                return *type.field(i);
        member.fail(type.full_name() + " has no such field");
    }

    std::string encode_object(const Type &type, json_t *json, const Path &path)
    {
        std::map<int, json_t *> by_number;
        std::set<const pb::OneofDescriptor *> chosen;
        for (auto [name, value] : members_of(json, path)) {
            const Path here = path.child(name);
            const Field &field = find_field(type, here);
            if (json_is_null(value) && !holds_null(field))
                continue;
            if (!by_number.emplace(field.number(), value).second)
                here.fail("the field is given under both of its names");
            if (auto *oneof = field.real_containing_oneof(); oneof != nullptr && !chosen.insert(oneof).second)
                here.fail("another field of the oneof " + oneof->name() + " is also set");
        }
        std::string out;
        for (auto [number, value] : by_number) {
            const Field &field = *type.FindFieldByNumber(number);
            put_member(out, field, value, path.child(field.name()));
        }
        return out;
    }

    /* Removes "@type" from `json`. */
    std::string encode_any(const Type &any, json_t *json, const Path &path)
    {
        std::string out, packed;
        if (members_of(json, path).empty())
            return out;
        std::string url(string_of(json_object_get(json, "@type"), path.child("@type")));
        json_object_del(json, "@type");
        auto only_member = [&](const char *name, const char *otherwise) {
            json_t *value = json_object_get(json, name);
            if (value == nullptr || json_object_size(json) != 1)
                path.fail(otherwise + url);
            return value;
        };
        if (const Type *type = find_packed_type(any, url); type == nullptr) {
            packed = bytes_of(only_member("@value", "the schema does not define "), path.child("@value"));
        } else {
            if (json_form(*type) == JsonForm::OBJECT)
                packed = encode_object(*type, json, path);
            else
                packed = encode_message(*type, only_member("value", "expected only \"value\" for "),
                                        path.child("value"));
            validate(*type, packed, work, path);
        }
        spend(work, packed.size() / BYTES_PER_STEP, path);
        put_field(out, {any.field(0)->number(), Wire::LEN}, {0, url});
        if (!packed.empty())
            put_field(out, {any.field(1)->number(), Wire::LEN}, {0, packed});
        return out;
    }

    void put_member(std::string &out, const Field &field, json_t *json, const Path &path)
    {
        if (field.is_map())
            return put_map(out, field, json, path);
        if (!field.is_repeated())
            return put_one(out, field, json, path, !field.has_presence());
        if (!json_is_array(json))
            path.fail("expected an array");
        std::string packed;
        for (size_t i = 0; i < json_array_size(json); i++) {
            json_t *item = json_array_get(json, i);
            if (field.is_packed())
                put_value(packed, wire_of(field), {bits_of(field, item, path.element(i)), {}});
            else
                put_one(out, field, item, path.element(i));
        }
        if (!packed.empty())
            put_field(out, {field.number(), Wire::LEN}, {0, packed});
    }

    void put_map(std::string &out, const Field &field, json_t *json, const Path &path)
    {
        const Field &key_field = *field.message_type()->map_key();
        for (auto [name, value] : members_of(json, path)) {
            bool is_bool = key_field.type() == Field::TYPE_BOOL && (name == "true" || name == "false");
            Json key(is_bool ? json_boolean(name == "true") : json_stringn(name.data(), name.size()),
                     json_decref);
            std::string entry;
            put_one(entry, key_field, key.get(), path.child(name));
            put_one(entry, *field.message_type()->map_value(), value, path.child(name));
            put_field(out, {field.number(), Wire::LEN}, {0, entry});
        }
    }

    void put_one(std::string &out, const Field &field, json_t *json, const Path &path, bool omit_zero = false)
    {
        uint64_t bits = 0;
        std::string data;
        if (field.type() == Field::TYPE_MESSAGE)
            data = encode_message(*field.message_type(), json, path);
        else if (field.type() == Field::TYPE_BYTES)
            data = bytes_of(json, path);
        else if (field.type() == Field::TYPE_STRING)
            data = string_of(json, path);
        else
            bits = bits_of(field, json, path);
        spend(work, 2 + data.size() / BYTES_PER_STEP, path);
        check_output_size(out.size() + data.size(), path);
        if (!omit_zero || bits != 0 || !data.empty())
            put_field(out, {field.number(), wire_of(field)}, {bits, data});
    }

    schema_work &work;
};

} // namespace

std::string from_json(const Type &type, std::string_view json, schema_work &work)
{
    spend(work, 1 + json.size() / 2);
    json_error_t error;
    Json root(json_loadb(json.data(), json.size(), JSON_DECODE_ANY | JSON_ALLOW_NUL | JSON_REJECT_DUPLICATES,
                         &error),
              json_decref);
    if (root == nullptr)
        Path().fail("invalid JSON at byte " + std::to_string(error.position) + ": " + error.text);
    std::string message = Encoder(work).encode_message(type, root.get(), {});
    validate(type, message, work); /* This finds missing required fields and undefined enum numbers. */
    return message;
}

} // namespace flotilla::protobuf
