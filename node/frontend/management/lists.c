/* Filters, sorts and pages a list, and selects its columns, as RabbitMQ does; see routes.h.
 *
 *   filter --> sort and page --> measure --> describe --> columns     if the order is that of the names
 *   filter --> measure --> describe --> sort and page --> columns     otherwise */
#include "node/api/conversion.h"
#include "node/env/pace.h"
#include "node/frontend/management/routes.h"
#include "proto/queue/pattern.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    PAGE_SIZE_DEFAULT = 100,
    COLUMNS_MAX = 100,
    /* Costs for one item, as in pace.h. */
    SEARCH_COST = 1000,
    PATTERN_STEP_COST = 5,
    DESCRIBE_COST = 30 * 1000,
};

struct listing {
    struct api_call *call;
    const struct management_kind *kind;
    json_t *items, *described;
    size_t total, filtered, next;
    bool is_arranged;
    struct pattern *pattern; /* NULL unless the filter is a regular expression. */
    struct pace pace;
};

/* ---- columns. A column is a path such as message_stats.publish. ---- */

static json_t *find_column(json_t *value, const char *path, size_t size)
{
    const char *dot = memchr(path, '.', size);
    if (dot == NULL)
        return json_object_getn(value, path, size);
    size_t first = (size_t)(dot - path);
    return find_column(json_object_getn(value, path, first), dot + 1, size - first - 1);
}

static void copy_column(json_t *target, json_t *source, const char *path, size_t size)
{
    const char *dot = memchr(path, '.', size);
    size_t first = dot != NULL ? (size_t)(dot - path) : size;
    json_t *value = json_object_getn(source, path, first), *copy = json_object_getn(target, path, first);
    if (value == NULL || value == copy)
        return;
    if (dot == NULL || !json_is_object(value)) {
        json_object_setn(target, path, first, value);
        return;
    }
    if (copy == NULL)
        json_object_setn_new(target, path, first, copy = json_object());
    copy_column(copy, value, dot + 1, size - first - 1);
}

/* Takes over `item`. */
static json_t *select_columns(const struct api_call *call, json_t *item)
{
    const char *columns = api_string(call, "columns", "");
    if (columns[0] == '\0')
        return item;
    json_t *selected = json_object();
    for (size_t size; *(columns += strspn(columns, ",")) != '\0'; columns += size)
        copy_column(selected, item, columns, size = strcspn(columns, ","));
    json_decref(item);
    return selected;
}

void management_respond_item(struct api_call *call, json_t *item)
{
    if (item == NULL)
        api_fail(call, ERR_NOT_FOUND, NULL);
    else
        api_respond_with(call, 200, select_columns(call, item));
}

/* ---- sorting and paging ---- */

struct ranked {
    json_t *item;
    const json_t *keys[3];
    size_t position;
};

static double number_of(const json_t *value)
{
    return json_is_true(value) ? 1 : json_number_value(value);
}

static int compare_values(const json_t *a, const json_t *b)
{
    if (a == NULL || b == NULL)
        return (a != NULL) - (b != NULL);
    if (json_is_string(a) && json_is_string(b))
        return strcmp(json_string_value(a), json_string_value(b));
    if (json_is_string(a) || json_is_string(b))
        return json_is_string(a) - json_is_string(b);
    return (number_of(a) > number_of(b)) - (number_of(a) < number_of(b));
}

static int compare_ranked(const void *a, const void *b)
{
    const struct ranked *x = a, *y = b;
    int order = 0;
    for (size_t i = 0; order == 0 && i < sizeof(x->keys) / sizeof(x->keys[0]); i++)
        order = compare_values(x->keys[i], y->keys[i]);
    return order != 0 ? order : (x->position > y->position) - (x->position < y->position);
}

static bool is_paged(const struct api_call *call)
{
    return api_integer(call, "page", 0) != 0;
}

static size_t page_size(const struct api_call *call)
{
    return (size_t)api_integer(call, "page_size", PAGE_SIZE_DEFAULT);
}

/* Sorts the items, and keeps those of the page. */
static void arrange(struct listing *l)
{
    const char *key = api_string(l->call, "sort", "");
    size_t count = l->filtered = json_array_size(l->items);
    struct ranked *ranked = api_allocate(l->call, (count + 1) * sizeof(*ranked));
    for (size_t i = 0; i < count; i++) {
        json_t *item = json_array_get(l->items, i);
        ranked[i] = (struct ranked){item,
                                    {find_column(item, key, strlen(key)), json_object_get(item, "vhost"),
                                     json_object_get(item, "name")},
                                    i};
    }
    qsort(ranked, count, sizeof(*ranked), compare_ranked);
    size_t size = is_paged(l->call) ? page_size(l->call) : count;
    size_t first = (size_t)(api_integer(l->call, "page", 1) - 1) * size;
    bool is_reversed = api_boolean(l->call, "sort_reverse");
    l->items = api_keep(l->call, json_array());
    for (size_t i = first; i < count && i < first + size; i++)
        json_array_append(l->items, ranked[is_reversed ? count - 1 - i : i].item);
    l->is_arranged = true;
}

static void respond(struct listing *l)
{
    struct api_call *call = l->call;
    if (!l->is_arranged)
        arrange(l);
    json_int_t page = api_integer(call, "page", 1), size = (json_int_t)page_size(call);
    json_int_t pages = ((json_int_t)l->filtered + size - 1) / size;
    if (page > 1 && page > pages) {
        api_fail(call, ERR_INVALID_ARGUMENT, "the page is out of range");
        return;
    }
    json_t *items = json_array();
    for (size_t i = 0; i < json_array_size(l->items); i++)
        json_array_append_new(items, select_columns(call, json_incref(json_array_get(l->items, i))));
    if (is_paged(call))
        items = json_pack("{sI sI so sI sI sI sI}", "filtered_count", (json_int_t)l->filtered, "item_count",
                          (json_int_t)json_array_size(items), "items", items, "page", page, "page_count",
                          pages, "page_size", size, "total_count", (json_int_t)l->total);
    api_respond_with(call, 200, items);
}

/* ---- measuring and describing ---- */

static void describe_next(struct pace *pace)
{
    struct listing *l = container_of(pace, struct listing, pace);
    for (json_t *item; (item = json_array_get(l->items, l->next)) != NULL; l->next++) {
        if (!pace_spend(l->call->service->env, pace, DESCRIBE_COST, describe_next) ||
            (l->kind->check != NULL && !l->kind->check(l->call, item)))
            return;
        if ((item = l->kind->describe(l->call, item)) != NULL)
            json_array_append_new(l->described, item);
    }
    l->items = l->described;
    respond(l);
}

static void on_measured(struct api_call *call, json_t *results)
{
    (void)results; /* An item that was not measured lacks its figures. */
    describe_next(&((struct listing *)call->state)->pace);
}

void management_measure(struct api_call *call, const struct api_operation *measure, json_t *all,
                        management_cb next)
{
    json_t *chunks = json_array(), *open_by_vhost = api_keep(call, json_object());
    for (size_t i = 0; i < json_array_size(all); i++) {
        json_t *item = json_array_get(all, i);
        const char *vhost = management_text(item, "vhost");
        json_t *items = json_object_get(open_by_vhost, vhost);
        if (items == NULL || json_array_size(items) == API_PAGE_DEFAULT) {
            json_object_set_new(open_by_vhost, vhost, items = json_array());
            json_array_append_new(chunks, json_pack("{ss sO}", "vhost", vhost, "items", items));
        }
        json_array_append(items, item);
    }
    management_try_each(call, measure, chunks, next);
}

/* ---- filtering, which may run on a worker ---- */

static const char *filter_of(const struct api_call *call)
{
    return api_string(call, "name", "");
}

static bool matches(const struct listing *l, const char *name)
{
    struct pattern_name prepared;
    if (l->pattern == NULL)
        return strcasestr(name, filter_of(l->call)) != NULL;
    if (strlen(name) > PATTERN_NAME_MAX)
        return false;
    pattern_name_init(&prepared, name);
    return pattern_matches(l->pattern, &prepared);
}

static void filter(void *data)
{
    struct listing *l = data;
    json_t *selected = json_array();
    for (size_t i = 0; i < json_array_size(l->items); i++)
        if (matches(l, management_text(json_array_get(l->items, i), "name")))
            json_array_append(selected, json_array_get(l->items, i));
    json_decref(l->items);
    l->items = selected;
}

static void on_filtered(void *data)
{
    struct listing *l = data;
    const char *key = api_string(l->call, "sort", "name");
    api_keep(l->call, l->items);
    pattern_destroy(l->pattern);
    if (strcmp(key, "name") == 0 || strcmp(key, "vhost") == 0)
        arrange(l);
    if (l->kind == NULL)
        respond(l);
    else if (l->kind->measure != NULL)
        management_measure(l->call, l->kind->measure, l->items, on_measured);
    else
        describe_next(&l->pace);
}

static size_t count_columns(const struct api_call *call)
{
    size_t count = 1;
    for (const char *at = api_string(call, "columns", ""); *at != '\0'; at++)
        count += *at == ',';
    return count;
}

/* Returns false if the parameters are invalid. As in RabbitMQ, a filter ignores case.
 */
static bool prepare(struct listing *l, struct error *error)
{
    if (count_columns(l->call) > COLUMNS_MAX) {
        (void)error_set(error, ERR_INVALID_ARGUMENT, "columns may have at most %d names", COLUMNS_MAX);
        return false;
    }
    if (!api_boolean(l->call, "use_regex") || filter_of(l->call)[0] == '\0')
        return true;
    const json_t *text = api_keep(l->call, json_sprintf("(?i)%s", filter_of(l->call)));
    l->pattern = pattern_create(json_string_value(text), error);
    return l->pattern != NULL;
}

void management_respond_list(struct api_call *call, json_t *items, const struct management_kind *kind)
{
    struct error error;
    struct listing *l = call->state = api_allocate(call, sizeof(*l));
    *l = (struct listing){call,
                          kind,
                          items,
                          api_keep(call, json_array()),
                          json_array_size(items),
                          .pace.owner = turn_owner_of(call->session->account)};
    if (!prepare(l, &error)) {
        json_decref(items);
        api_fail(call, ERR_INVALID_ARGUMENT, error_describe(&error));
        return;
    }
    uint64_t item_cost = SEARCH_COST + (l->pattern != NULL ? PATTERN_STEP_COST * PATTERN_COST_MAX : 0);
    conversion_run(call->service->env, l->pace.owner, l->total * item_cost, filter, on_filtered, l);
}
