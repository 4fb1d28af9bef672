/* The boundary between C and C++, and the reporting of errors. */
#include "proto/bytes.h"
#include "schema/protobuf/type_name.h"
#include "schema/protobuf/wire.h"
#include <cstring>

namespace flotilla::protobuf
{

Path Path::child(std::string_view child_name) const
{
    if (depth >= SCHEMA_DEPTH_MAX)
        fail("the nesting exceeds " + std::to_string(SCHEMA_DEPTH_MAX) + " levels", ERR_TOO_LARGE);
    return {this, child_name, -1, depth + 1};
}

std::string Path::text() const
{
    std::string result = parent != nullptr ? parent->text() + "." : "";
    result += name.substr(0, sizeof(schema_problem::path));
    return index < 0 ? result : result + "[" + std::to_string(index) + "]";
}

void Path::fail(const std::string &message, int code) const
{
    throw Failure{code, text(), message};
}

schema_problem make_problem(int code, const std::string &path, const char *rule, const std::string &message)
{
    /* The texts quote untrusted input and end up in JSON, so they stop before any invalid UTF-8. */
    auto copy = [](std::string_view text, auto &to) {
        text.copy(to, utf8_prefix(text.substr(0, sizeof to - 1)));
    };
    schema_problem problem{};
    copy(path, problem.path);
    problem.rule = rule;
    problem.error.code = code;
    problem.error.may_quote_message = true;
    copy(message, problem.error.message);
    return problem;
}

namespace
{

template <typename Body> int guarded(schema_work *work, Body body) noexcept
{
    try {
        body();
        return 0;
    } catch (const Failure &failure) {
        work->problem = make_problem(failure.code, failure.path, nullptr, failure.message);
        return failure.code;
    } catch (const std::bad_alloc &) {
        schema_problem_clear(&work->problem);
        strcpy(work->problem.path, "$");
        error_set(&work->problem.error, ERR_TOO_LARGE, "out of memory");
        return ERR_TOO_LARGE;
    } catch (const std::exception &exception) { /* libprotobuf throws if one of its assertions fails. */
        work->problem = make_problem(ERR_INVALID_ARGUMENT, "$", nullptr, exception.what());
        return ERR_INVALID_ARGUMENT;
    }
}

const Schema &as_schema(const void *schema)
{
    return *static_cast<const Schema *>(schema);
}

void append(bytes *out, const std::string &text)
{
    bytes_append(out, text.data(), text.size());
}

const Type &find_type(const Schema &schema, const char *name)
{
    if (name == nullptr)
        return first_type(*schema.file);
    for (const std::string &full_name : {std::string(name), schema.file->package() + "." + name}) {
        const Type *type = schema.pool.FindMessageTypeByName(full_name);
        if (type != nullptr && type->file() == schema.file)
            return *type;
    }
    Path().fail(std::string("the schema defines no message named ") + name);
}

int format_compile(const schema_source *sources, size_t count, void **schema, schema_work *work)
{
    return guarded(work, [&] { *schema = compile(sources, count, *work).release(); });
}

void format_destroy(void *schema)
{
    delete static_cast<Schema *>(schema);
}

void format_print(const void *schema, bytes *out)
{
    append(out, as_schema(schema).text);
}

void format_print_serialized(const void *schema, bytes *out)
{
    append(out, as_schema(schema).serialized);
}

int format_compare(const void *reader, const void *writer, Report report, void *data, schema_work *work)
{
    return guarded(work, [&] { compare(as_schema(reader), as_schema(writer), report, data, *work); });
}

int format_validate(const void *schema, const void *payload, size_t size, schema_work *work)
{
    return guarded(work, [&] {
        std::string_view in(static_cast<const char *>(payload), size);
        const Type &type = take_indexes(in, *as_schema(schema).file);
        validate(type, in, *work);
    });
}

int format_to_json(const void *schema, const void *payload, size_t size, bytes *out, schema_work *work)
{
    return guarded(work, [&] {
        std::string_view in(static_cast<const char *>(payload), size);
        const Type &type = take_indexes(in, *as_schema(schema).file);
        append(out, to_json(type, in, *work));
    });
}

int format_from_json(const void *schema, const char *name, const char *json, size_t size, bytes *out,
                     schema_work *work)
{
    return guarded(work, [&] {
        const Type &type = find_type(as_schema(schema), name);
        std::string payload = encode_indexes(type) + from_json(type, {json, size}, *work);
        check_output_size(payload.size(), {});
        append(out, payload);
    });
}

} // namespace
} // namespace flotilla::protobuf

using namespace flotilla::protobuf;

int schema_protobuf_type_name(const void *schema, const void *payload, size_t size, bytes *out,
                              schema_work *work)
{
    return guarded(work, [&] {
        std::string_view in(static_cast<const char *>(payload), size);
        append(out, std::string(take_indexes(in, *as_schema(schema).file).full_name()) + '\0');
    });
}

const schema_format schema_protobuf = {
    .name = "PROTOBUF",
    .compile = format_compile,
    .destroy = format_destroy,
    .flaw = nullptr,
    .print = format_print,
    .print_serialized = format_print_serialized,
    .compare = format_compare,
    .validate = format_validate,
    .to_json = format_to_json,
    .from_json = format_from_json,
};
