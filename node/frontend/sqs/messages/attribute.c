#include "node/frontend/sqs/messages/attribute.h"

#include "node/frontend/sqs/messages/text.h"
#include <ctype.h>
#include <strings.h>

static bool has_base_type(const struct sqs_attribute *a, const char *base)
{
    size_t size = strlen(base);
    return a->type_size >= size && memcmp(a->type, base, size) == 0 &&
           (a->type_size == size || a->type[size] == '.');
}

bool sqs_attribute_is_binary(const struct sqs_attribute *a)
{
    return has_base_type(a, "Binary");
}

static bool skip_one_of(struct reader *r, const char *set)
{
    bool is_found = reader_left(r) > 0 && memchr(set, *r->at, strlen(set)) != NULL;
    r->at += is_found;
    return is_found;
}

static bool skip_digits(struct reader *r)
{
    const unsigned char *start = r->at;
    while (reader_left(r) > 0 && isdigit(*r->at))
        r->at++;
    return r->at > start;
}

static bool is_number(const unsigned char *text, size_t size)
{
    struct reader r;
    reader_init(&r, text, size);
    skip_one_of(&r, "+-");
    bool has_digits = skip_digits(&r);
    if (skip_one_of(&r, "."))
        has_digits |= skip_digits(&r);
    if (skip_one_of(&r, "eE")) {
        skip_one_of(&r, "+-");
        has_digits &= skip_digits(&r);
    }
    return has_digits && reader_left(&r) == 0;
}

static bool has_prefix(const char *name, size_t size, const char *prefix)
{
    return size >= strlen(prefix) && strncasecmp(name, prefix, strlen(prefix)) == 0;
}

static bool check_name(const char *name, size_t size, struct sqs_error *error)
{
    if (size > SQS_ATTRIBUTE_NAME_MAX)
        return sqs_error_set(error, "InvalidParameterValue",
                             "Length of message attribute name must be less than %d bytes.",
                             SQS_ATTRIBUTE_NAME_MAX);
    const char *rule = NULL;
    if (!sqs_is_name(name, size, "_-."))
        rule = "can contain A-Z, a-z, 0-9, underscore (_), hyphen (-), and period (.) characters";
    else if (name[0] == '.' || name[size - 1] == '.' || memmem(name, size, "..", 2) != NULL)
        rule = "cannot start or end with a period, or have successive periods";
    else if (has_prefix(name, size, "AWS.") || has_prefix(name, size, "Amazon."))
        rule = "cannot start with 'AWS.' or 'Amazon.'";
    return rule == NULL || sqs_error_set(error, "InvalidParameterValue",
                                         "The message attribute name '%.*s' is invalid. Attribute name %s.",
                                         (int)size, name, rule);
}

/* Returns the end of a sentence about the attribute, or NULL if its type and value are valid. */
static const char *value_problem(const struct sqs_attribute *a)
{
    const struct record_header *h = &a->header;
    bool is_known = has_base_type(a, "String") || has_base_type(a, "Number") || sqs_attribute_is_binary(a);
    if (!is_known || a->type_size > SQS_DATA_TYPE_MAX || !sqs_is_text(a->type, a->type_size))
        return "has an invalid message attribute type, the set of supported type prefixes is Binary, Number, "
               "and String";
    if (h->value_size == 0)
        return "must contain a non-empty value of its type";
    if (has_base_type(a, "Number") && !is_number(h->value, h->value_size))
        return "has a value that cannot be cast to a number";
    if (has_base_type(a, "String") && !sqs_is_text(h->value, h->value_size))
        return "contains invalid binary characters; use the type Binary";
    return NULL;
}

bool sqs_attribute_check(const struct sqs_attribute *a, struct sqs_error *error)
{
    if (!check_name(a->header.key, a->header.key_size, error))
        return false;
    const char *problem = value_problem(a);
    return problem == NULL ||
           sqs_error_set(error, "InvalidParameterValue", "The message attribute '%.*s' %s.",
                         (int)a->header.key_size, a->header.key, problem);
}

json_t *sqs_attribute_encode(const struct sqs_attribute *a)
{
    const struct record_header *h = &a->header;
    if (sqs_attribute_is_binary(a))
        return json_pack("{ss%so}", "DataType", a->type, a->type_size, "BinaryValue",
                         sqs_base64(h->value, h->value_size));
    return json_pack("{ss%ss%}", "DataType", a->type, a->type_size, "StringValue", h->value, h->value_size);
}

static int compare_names(const void *left, const void *right)
{
    const struct record_header *a = &((const struct sqs_attribute *)left)->header;
    const struct record_header *b = &((const struct sqs_attribute *)right)->header;
    int order = memcmp(a->key, b->key, a->key_size < b->key_size ? a->key_size : b->key_size);
    return order != 0 ? order : (int)a->key_size - (int)b->key_size;
}

static void put_sized(struct bytes *out, const void *data, size_t size)
{
    bytes_put_u32(out, (uint32_t)size);
    bytes_append(out, data, size);
}

/* See "Calculating the MD5 message digest for message attributes" in the Amazon SQS Developer Guide. */
json_t *sqs_attributes_digest(struct sqs_attribute *attributes, size_t count)
{
    enum { TRANSPORT_STRING = 1, TRANSPORT_BINARY = 2 };
    if (count == 0)
        return NULL;
    qsort(attributes, count, sizeof *attributes, compare_names);
    struct bytes encoded = {0};
    for (const struct sqs_attribute *a = attributes; a < attributes + count; a++) {
        put_sized(&encoded, a->header.key, a->header.key_size);
        put_sized(&encoded, a->type, a->type_size);
        bytes_put_u8(&encoded, sqs_attribute_is_binary(a) ? TRANSPORT_BINARY : TRANSPORT_STRING);
        put_sized(&encoded, a->header.value, a->header.value_size);
    }
    json_t *digest = sqs_md5(encoded.data, encoded.size);
    bytes_close(&encoded);
    return digest;
}
