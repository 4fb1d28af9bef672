/* The private interface of the Protobuf format (docs/reference/schema-formats.md). libprotobuf parses and
 * links schemas, and the code here reads and writes payloads by their descriptors.
 *
 * The functions throw Failure, which format.cc turns into the error codes of schema/format.h. */
#ifndef SCHEMA_PROTOBUF_PROTOBUF_H
#define SCHEMA_PROTOBUF_PROTOBUF_H

#include "proto/error.h"
#include "schema/format.h"
#include <google/protobuf/descriptor.h>
#include <memory>
#include <string>
#include <string_view>

namespace flotilla::protobuf
{

namespace pb = google::protobuf;
using Field = pb::FieldDescriptor;
using Type = pb::Descriptor;

struct Schema {
    pb::DescriptorPool pool;
    const pb::FileDescriptor *file = nullptr;
    std::string text;       /* The canonical .proto text, from which `file` was built. */
    std::string serialized; /* The FileDescriptorProto in base64. */
};

struct Failure {
    int code;
    std::string path;
    std::string message;
};

/* A position in a payload. It is a list on the call stack, which becomes text only after a failure. */
struct Path {
    const Path *parent = nullptr;
    std::string_view name = "$";
    ptrdiff_t index = -1; /* The position in a repeated field, or -1. */
    int depth = 0;

    /* Fails beyond SCHEMA_DEPTH_MAX, which bounds every recursion over a payload. */
    Path child(std::string_view child_name) const;
    Path element(size_t position) const
    {
        return {parent, name, static_cast<ptrdiff_t>(position), depth};
    }
    std::string text() const;
    [[noreturn]] void fail(const std::string &message, int code = ERR_INVALID_ARGUMENT) const;
};

/* The number of bytes that one step copies or scans. */
constexpr size_t BYTES_PER_STEP = 64;

inline void spend(schema_work &work, size_t steps, const Path &path = {})
{
    work.steps_left -= static_cast<int64_t>(steps);
    if (work.steps_left < 0)
        path.fail("the operation exceeds its limit on work", ERR_TOO_LARGE);
}

schema_problem make_problem(int code, const std::string &path, const char *rule, const std::string &message);

std::unique_ptr<Schema> compile(const schema_source *sources, size_t count, schema_work &work);
std::string print(const pb::FileDescriptor &file);
/* An option that nothing defines is kept as its text, "name = value", in an unknown field of the options.
 * Protobuf reserves the number, so no extension has it. */
constexpr int UNDEFINED_OPTION_FIELD = Field::kFirstReservedNumber;
std::string print(const pb::UninterpretedOption &option);

using Report = void (*)(void *data, const schema_problem *problem);
void compare(const Schema &reader, const Schema &writer, Report report, void *data, schema_work &work);

/* In these three functions, a message is a payload without its message indexes. */
void validate(const Type &type, std::string_view message, schema_work &work, const Path &path = {});
std::string to_json(const Type &type, std::string_view message, schema_work &work);
std::string from_json(const Type &type, std::string_view json, schema_work &work);

/* Returns a file of google/protobuf/ that is part of libprotobuf, or null. */
const pb::FileDescriptor *standard_file(const std::string &name);
/* Returns the text of a file that Confluent's clients import without a reference, or an empty string. */
std::string assumed_file(const std::string &name);

/* The JSON form of a message. Only Google's own definitions have a form other than OBJECT, so a form
 * guarantees the numbers and types of the fields. WRAPPER is the form of the only field. */
enum class JsonForm { OBJECT, WRAPPER, VALUE, ANY, TIMESTAMP, DURATION, FIELD_MASK };
JsonForm json_form(const Type &type);
bool is_null_value(const Field &field);
/* Returns whether a Timestamp or Duration is in the range that its JSON form can express. */
bool is_valid_time(JsonForm form, int64_t seconds, int32_t nanos);
/* Returns the type that the URL in an Any names, or null if the schema does not define it. */
const Type *find_packed_type(const Type &any, std::string_view url);

} // namespace flotilla::protobuf

#endif
