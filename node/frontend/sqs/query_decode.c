/* Decodes a form in two steps. The first builds a tree of objects and strings from the names alone. The
 * second converts the subtrees that the service's table names to lists, maps, numbers and booleans. */
#include "node/frontend/common/http/http.h"
#include "node/frontend/sqs/call/input.h"
#include "node/frontend/sqs/query.h"
#include "proto/util/memory.h"
#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#define DIGITS "0123456789"

enum { DEPTH_MAX = 10, INDEX_DIGITS_MAX = 6, INTEGER_DIGITS_MAX = 18 };

/* ---- from the form to a tree ---- */

struct tree {
    json_t *root;
    unsigned size;
    struct sqs_error *error;
};

static unsigned hex_value(char digit)
{
    return (unsigned)(isdigit((unsigned char)digit) ? digit - '0' : tolower((unsigned char)digit) - 'a' + 10);
}

/* Writes at most `size` bytes and a zero. Returns false for an incomplete escape or a zero byte. */
static bool unescape(const char *text, size_t size, char *out, struct sqs_error *error)
{
    for (size_t i = 0; i < size; i++, out++) {
        *out = text[i] == '+' ? ' ' : text[i];
        if (text[i] == '%') {
            if (size - i < 3 || !isxdigit((unsigned char)text[i + 1]) ||
                !isxdigit((unsigned char)text[i + 2]))
                return sqs_error_set(error, "MalformedQueryString", "A percent sign must begin an escape.");
            *out = (char)(hex_value(text[i + 1]) << 4 | hex_value(text[i + 2]));
            i += 2;
        }
        if (*out == '\0')
            return sqs_error_set(error, "InvalidMessageContents", "The character #x0 is not allowed.");
    }
    *out = '\0';
    return true;
}

/* Takes over `value`. */
static bool add_child(struct tree *t, json_t *parent, const char *key, json_t *value)
{
    if (json_object_set_new(parent, key, value) != 0)
        return sqs_error_set(t->error, "MalformedQueryString", "The parameters must be encoded in UTF-8.");
    return ++t->size <= SQS_VALUES_MAX ||
           sqs_error_set(t->error, "InvalidParameterValue", "A request may contain at most %d values.",
                         SQS_VALUES_MAX);
}

static bool insert(struct tree *t, const char *name, const char *value)
{
    char path[QUERY_NAME_SIZE], *rest = strcpy(path, name);
    json_t *parent = t->root;
    for (unsigned depth = 0; depth < DEPTH_MAX; depth++) {
        const char *key = strsep(&rest, ".");
        json_t *child = json_object_get(parent, key);
        if (child != NULL && (rest == NULL || !json_is_object(child)))
            return sqs_error_set(t->error, "MalformedQueryString", "The parameter %s is repeated.", name);
        if (rest == NULL)
            return add_child(t, parent, key, json_string(value));
        if (child == NULL && !add_child(t, parent, key, child = json_object()))
            return false;
        parent = child;
    }
    return sqs_error_set(t->error, "InvalidParameterValue", "The parameter %s is not supported.", name);
}

static bool add_pair(struct tree *t, const char *name, size_t name_size, const char *value, size_t value_size)
{
    char decoded_name[QUERY_NAME_SIZE];
    if (name_size == 0 && value_size == 0)
        return true;
    if (name_size >= sizeof(decoded_name))
        return sqs_error_set(t->error, "MalformedQueryString", "The name of a parameter is too long.");
    char *decoded = memory_alloc(value_size + 1);
    bool is_added = unescape(name, name_size, decoded_name, t->error) &&
                    unescape(value, value_size, decoded, t->error) && insert(t, decoded_name, decoded);
    free(decoded);
    return is_added;
}

static bool add_request(struct tree *t, const struct http_request *request)
{
    for (const struct http_parameter *p = request->query; p < request->query + request->query_count; p++)
        if (!add_pair(t, p->name, strlen(p->name), p->value, strlen(p->value)))
            return false;
    for (size_t at = 0, size; at < request->body.size; at += size + 1) {
        const char *pair = (const char *)request->body.data + at;
        const char *end = memchr(pair, '&', request->body.size - at);
        size = end != NULL ? (size_t)(end - pair) : request->body.size - at;
        const char *equals = memchr(pair, '=', size), *value = equals != NULL ? equals + 1 : pair + size;
        if (!add_pair(t, pair, equals != NULL ? (size_t)(equals - pair) : size, value,
                      (size_t)(pair + size - value)))
            return false;
    }
    return true;
}

/* ---- from the tree to the input ---- */

struct converter {
    const struct query_call *call;
    struct sqs_error *error;
};

static json_t *convert_structure(const struct converter *c, json_t *node,
                                 const struct sqs_parameter *parameters);

static bool has_parameter(const struct sqs_parameter *parameters, const char *name)
{
    while (parameters->name != NULL && strcmp(parameters->name, name) != 0)
        parameters++;
    return parameters->name != NULL;
}

/* SDKs disagree on whether a flattened member has its own name or that of its elements. If `parameters` is
 * not NULL, it decides between members whose elements have the same name. */
static const struct sqs_member *find_member(const struct converter *c, const char *key,
                                            const struct sqs_parameter *parameters)
{
    char buffer[QUERY_NAME_SIZE];
    for (const struct sqs_member *m = c->call->service->members; m->name != NULL; m++)
        if ((strcmp(m->name, key) == 0 ||
             (m->flattened != NULL && strcmp(query_flattened_name(m, c->call->action, buffer), key) == 0)) &&
            (parameters == NULL || has_parameter(parameters, m->name)))
            return m;
    return NULL;
}

struct element {
    long index;
    json_t *node;
};

static int compare_elements(const void *a, const void *b)
{
    long x = ((const struct element *)a)->index, y = ((const struct element *)b)->index;
    return (x > y) - (x < y);
}

static bool is_number(const char *text, size_t digits_max)
{
    size_t digits = strspn(text, DIGITS);
    return digits > 0 && digits <= digits_max && text[digits] == '\0';
}

/* Fills an array of struct element, in the order of the indexes. An only element needs no index, and an empty
 * string is a collection without elements. */
static void list_elements(json_t *node, struct bytes *elements)
{
    json_t *inner = json_object_get(node, json_object_get(node, "member") != NULL ? "member" : "entry"),
           *child;
    const char *key;
    if (inner != NULL && json_object_size(node) == 1)
        node = inner;
    json_object_foreach (node, key, child)
        if (is_number(key, INDEX_DIGITS_MAX))
            bytes_append(elements, &(struct element){strtol(key, NULL, 10), child}, sizeof(struct element));
    size_t count = elements->size / sizeof(struct element);
    if (count < json_object_size(node) || json_string_length(node) > 0) {
        bytes_clear(elements);
        bytes_append(elements, &(struct element){1, node}, sizeof(struct element));
    } else if (count > 1) {
        qsort(elements->data, count, sizeof(struct element), compare_elements);
    }
}

static bool add_entry(const struct converter *c, const struct sqs_member *m, json_t *map, json_t *entry)
{
    const char *key = json_string_value(json_object_get(entry, m->key));
    json_t *value = json_object_get(entry, m->value);
    if (key == NULL || json_object_size(entry) != (value != NULL ? 2 : 1))
        return sqs_error_set(c->error, "InvalidParameterValue", "An entry of %s must consist of %s and %s.",
                             m->name, m->key, m->value);
    if (json_object_get(map, key) != NULL)
        return sqs_error_set(c->error, "InvalidParameterValue", "%s contains %.128s twice.", m->name, key);
    return json_object_set_new(map, key,
                               value != NULL ? convert_structure(c, value, NULL) : json_string("")) == 0;
}

static json_t *convert_collection(const struct converter *c, const struct sqs_member *m, json_t *node)
{
    struct bytes list = {0};
    list_elements(node, &list);
    const struct element *elements = (const void *)list.data;
    json_t *result = m->kind == MEMBER_MAP ? json_object() : json_array();
    bool is_valid = true;
    for (size_t i = 0; is_valid && i < list.size / sizeof(*elements); i++)
        is_valid = m->kind == MEMBER_MAP
                       ? add_entry(c, m, result, elements[i].node)
                       : json_array_append_new(result, convert_structure(c, elements[i].node, NULL)) == 0;
    bytes_close(&list);
    if (!is_valid)
        json_decref(result);
    return is_valid ? result : NULL;
}

/* An invalid number or boolean stays as it is, and sqs_check_parameters reports its type. */
static json_t *convert_member(const struct converter *c, const struct sqs_member *m, json_t *node)
{
    const char *text = json_is_string(node) ? json_string_value(node) : "";
    if (m->kind == MEMBER_LIST || m->kind == MEMBER_MAP)
        return convert_collection(c, m, node);
    if (m->kind == MEMBER_INTEGER && is_number(text + (text[0] == '-'), INTEGER_DIGITS_MAX))
        return json_integer(strtoll(text, NULL, 10));
    if (m->kind == MEMBER_BOOLEAN && (strcasecmp(text, "true") == 0 || strcasecmp(text, "false") == 0))
        return json_boolean(strcasecmp(text, "true") == 0);
    return json_incref(node);
}

/* Returns a new reference, or NULL after an error. A string stays as it is. */
static json_t *convert_structure(const struct converter *c, json_t *node,
                                 const struct sqs_parameter *parameters)
{
    if (!json_is_object(node))
        return json_incref(node);
    json_t *result = json_object(), *child;
    const char *key;
    json_object_foreach (node, key, child) {
        const struct sqs_member *m = find_member(c, key, parameters);
        const char *name = m != NULL ? m->name : key;
        json_t *value = NULL;
        if (json_object_get(result, name) != NULL)
            sqs_error_set(c->error, "MalformedQueryString", "The parameter %s is repeated.", name);
        else
            value = m != NULL ? convert_member(c, m, child) : convert_structure(c, child, NULL);
        if (json_object_set_new(result, name, value) != 0) {
            json_decref(result);
            return NULL;
        }
    }
    return result;
}

/* ---- the action ---- */

static bool find_action(json_t *root, struct query_call *call, struct sqs_error *error)
{
    const char *name = json_string_value(json_object_get(root, "Action"));
    const char *version = json_string_value(json_object_get(root, "Version"));
    bool is_decided = false;
    if (name == NULL)
        return sqs_error_set(error, "MissingAction",
                             "The request must contain the parameter Action, or the header X-Amz-Target.");
    for (const struct sqs_service *const *s = sqs_services; *s != NULL && !is_decided; s++) {
        is_decided = version != NULL && strcmp(version, (*s)->version) == 0;
        if (is_decided || (sqs_action_find(call->service, name) == NULL && sqs_action_find(*s, name) != NULL))
            call->service = *s;
    }
    call->action = sqs_action_find(call->service, name);
    return call->action != NULL ||
           sqs_error_set(error, "InvalidAction", "The action %.128s is not valid for this endpoint.", name);
}

/* The login has dealt with the credentials. */
static void remove_common_parameters(json_t *root)
{
    static const char *const names[] = {"Action",        "Version",          "AWSAccessKeyId",
                                        "Signature",     "SignatureVersion", "SignatureMethod",
                                        "SecurityToken", "Timestamp",        "Expires"};
    const char *key;
    json_t *value;
    void *next;
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        json_object_del(root, names[i]);
    json_object_foreach_safe (root, next, key, value)
        if (strncasecmp(key, "X-Amz-", strlen("X-Amz-")) == 0)
            json_object_del(root, key);
}

json_t *query_decode(const struct http_request *request, struct query_call *call, struct sqs_error *error)
{
    struct tree t = {json_object(), .error = error};
    json_t *input = NULL;
    if (add_request(&t, request) && find_action(t.root, call, error)) {
        const struct sqs_parameter *parameters = call->action->parameters;
        remove_common_parameters(t.root);
        if (has_parameter(parameters, "QueueUrl") && json_object_get(t.root, "QueueUrl") == NULL &&
            strlen(request->path) > 1)
            json_object_set_new(t.root, "QueueUrl", json_string(request->path));
        input = convert_structure(&(struct converter){call, error}, t.root, parameters);
    }
    json_decref(t.root);
    if (input == NULL || sqs_check_parameters(input, call->action->parameters, error))
        return input;
    json_decref(input);
    return NULL;
}
