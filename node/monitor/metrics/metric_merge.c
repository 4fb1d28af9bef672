/* Implements the table of a host's series; see metric_merge.h. */
#include "node/base/hash.h"
#include "node/monitor/metrics/metric_merge.h"
#include "node/monitor/metrics/metric_rules.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define HELP "# HELP "

enum { VALUE_SIZE = 40 };

/* One core's value of a series. */
struct part {
    uint32_t core;
    uint64_t page; /* The last one that had it. */
    double value;
};

struct merged_series {
    struct part *parts;
    uint32_t part_count;
    double ended; /* The sum of the parts that have disappeared or restarted. */
    UT_hash_handle hh;
    char key[]; /* The name and the labels, without a terminating zero. */
};

struct merged_family {
    char *name;
    struct bytes header; /* The lines HELP and TYPE. */
    enum metric_rule rule;
    bool is_cumulative;
    struct merged_series *series; /* A hash table in the order of insertion, which keeps buckets in order. */
    UT_hash_handle hh;
};

/* ---- reading ---- */

static int compare_families(const struct merged_family *a, const struct merged_family *b)
{
    return strcmp(a->name, b->name);
}

static struct merged_family *family_of(struct metric_merge *m, const char *name, size_t size)
{
    struct merged_family *f;
    HASH_FIND(hh, m->families, name, size, f);
    if (f == NULL) {
        f = memory_zalloc(sizeof(*f));
        f->name = memcpy(memory_zalloc(size + 1), name, size);
        f->rule = metric_rule_of(f->name);
        HASH_ADD_KEYPTR_INORDER(hh, m->families, f->name, size, f, compare_families);
    }
    return f;
}

static struct part *part_of(struct merged_family *f, const char *key, size_t size, uint32_t core,
                            struct merged_series **series)
{
    struct merged_series *s;
    HASH_FIND(hh, f->series, key, size, s);
    if (s == NULL) {
        s = memory_zalloc(sizeof(*s) + size);
        memcpy(s->key, key, size);
        HASH_ADD_KEYPTR(hh, f->series, s->key, size, s);
    }
    *series = s;
    for (uint32_t i = 0; i < s->part_count; i++)
        if (s->parts[i].core == core)
            return &s->parts[i];
    s->parts = memory_realloc(s->parts, (s->part_count + 1) * sizeof(*s->parts));
    s->parts[s->part_count] = (struct part){.core = core};
    return &s->parts[s->part_count++];
}

/* Writes the key with the label `core` in front of its other labels, unless it has that label. */
static void add_core_label(const char *key, size_t size, uint32_t core, struct bytes *out)
{
    char label[32];
    const char *brace = memchr(key, '{', size);
    size_t name_size = brace != NULL ? (size_t)(brace - key) : size;
    size_t label_size = (size_t)snprintf(label, sizeof(label), "{core=\"%" PRIu32 "\"", core);
    if (size - name_size > label_size && memcmp(key + name_size, label, label_size) == 0) {
        bytes_append(out, key, size);
        return;
    }
    bytes_append(out, key, name_size);
    bytes_append(out, label, label_size);
    bytes_append(out, brace != NULL ? "," : "}", 1);
    if (brace != NULL)
        bytes_append(out, brace + 1, size - name_size - 1);
}

static void read_sample(struct metric_merge *m, struct merged_family *f, uint32_t core, const char *line,
                        size_t size)
{
    char text[VALUE_SIZE] = "";
    struct bytes labeled = {0};
    struct merged_series *series;
    const char *space = memrchr(line, ' ', size);
    if (space == NULL || space == line || line + size - space > VALUE_SIZE)
        return;
    size_t key_size = (size_t)(space - line);
    memcpy(text, space + 1, size - key_size - 1);
    if (f->rule == RULE_PER_CORE)
        add_core_label(line, key_size, core, &labeled);
    struct part *part = f->rule == RULE_PER_CORE
                            ? part_of(f, (const char *)labeled.data, labeled.size, core, &series)
                            : part_of(f, line, key_size, core, &series);
    double value = strtod(text, NULL);
    if (f->is_cumulative && value < part->value)
        series->ended += part->value;
    part->value = value;
    part->page = m->pages;
    bytes_close(&labeled);
}

/* Returns the family of the following lines. `line` has a line feed after its `size` bytes. */
static struct merged_family *read_comment(struct metric_merge *m, struct merged_family *f, const char *line,
                                          size_t size)
{
    const size_t prefix = strlen(HELP);
    if (size > prefix && memcmp(line, HELP, prefix) == 0) {
        const char *space = memchr(line + prefix, ' ', size - prefix);
        f = family_of(m, line + prefix, (size_t)((space != NULL ? space : line + size) - line) - prefix);
        bytes_close(&f->header);
        bytes_init(&f->header);
    } else if (f != NULL) {
        f->is_cumulative = size < 6 || memcmp(line + size - 6, " gauge", 6) != 0;
    }
    if (f != NULL)
        bytes_append(&f->header, line, size + 1);
    return f;
}

static void remove_missing_parts(struct metric_merge *m, struct merged_family *f, uint32_t core)
{
    for (struct merged_series *s = f->series; s != NULL; s = s->hh.next) {
        for (uint32_t i = 0; i < s->part_count; i++) {
            if (s->parts[i].core != core || s->parts[i].page == m->pages)
                continue;
            if (f->is_cumulative)
                s->ended += s->parts[i].value;
            s->parts[i] = s->parts[--s->part_count];
            break;
        }
    }
}

void metric_merge_update(struct metric_merge *m, uint32_t core, const char *page, size_t size)
{
    struct merged_family *f = NULL;
    m->pages++;
    for (const char *end; size > 0 && (end = memchr(page, '\n', size)) != NULL; page = end + 1) {
        size_t line_size = (size_t)(end - page);
        if (page[0] == '#')
            f = read_comment(m, f, page, line_size);
        else if (f != NULL)
            read_sample(m, f, core, page, line_size);
        size -= line_size + 1;
    }
    for (f = m->families; f != NULL; f = f->hh.next)
        remove_missing_parts(m, f, core);
}

/* ---- printing ---- */

/* NaN stands for unknown. It makes a sum unknown, while the other rules prefer a known value. */
static double combine(enum metric_rule rule, const struct merged_series *s)
{
    struct part result = s->parts[0];
    for (const struct part *p = s->parts + 1; p < s->parts + s->part_count; p++) {
        if (rule == RULE_SUM || rule == RULE_MEAN)
            result.value += p->value;
        else if (isnan(p->value))
            continue;
        else if (isnan(result.value) || (rule == RULE_MAX   ? p->value > result.value
                                         : rule == RULE_MIN ? p->value < result.value
                                                            : p->core < result.core))
            result = *p;
    }
    if (rule == RULE_MEAN)
        return result.value / s->part_count;
    return rule == RULE_SUM ? result.value + s->ended : result.value;
}

static void print_value(double value, struct bytes *out)
{
    char text[VALUE_SIZE];
    if (isnan(value))
        snprintf(text, sizeof(text), " NaN\n");
    else if (isinf(value))
        snprintf(text, sizeof(text), " %cInf\n", value > 0 ? '+' : '-');
    else if (value >= 0 && value < 1e19 && value == (double)(uint64_t)value)
        snprintf(text, sizeof(text), " %" PRIu64 "\n", (uint64_t)value);
    else
        snprintf(text, sizeof(text), " %.15g\n", value);
    bytes_append(out, text, strlen(text));
}

static void remove_series(struct merged_family *f, struct merged_series *s)
{
    HASH_DEL(f->series, s);
    free(s->parts);
    free(s);
}

void metric_merge_print(struct metric_merge *m, struct bytes *out)
{
    for (struct merged_family *f = m->families; f != NULL; f = f->hh.next) {
        struct merged_series *s, *next;
        HASH_ITER (hh, f->series, s, next)
            if (s->part_count == 0)
                remove_series(f, s);
        if (f->series != NULL)
            bytes_append(out, f->header.data, f->header.size);
        for (s = f->series; s != NULL; s = s->hh.next) {
            bytes_append(out, s->key, s->hh.keylen);
            print_value(combine(f->rule, s), out);
        }
    }
}

void metric_merge_close(struct metric_merge *m)
{
    while (m->families != NULL) {
        struct merged_family *f = m->families;
        while (f->series != NULL)
            remove_series(f, f->series);
        HASH_DEL(m->families, f);
        bytes_close(&f->header);
        free(f->name);
        free(f);
    }
}
