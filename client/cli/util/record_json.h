/* Records as lines of JSON, which hold all of them: `consume --json`, and back with `produce --from-json`. */
#ifndef CLI_UTIL_RECORD_JSON_H
#define CLI_UTIL_RECORD_JSON_H

#include "flotilla.h"
#include <jansson.h>
#include <stdbool.h>
#include <stdio.h>

/* One line; bytes that are not UTF-8 are given in base64 as "value_base64" / "key_base64". */
void record_json_write(FILE *out, const struct flotilla_record *record);

struct record_json {
    struct flotilla_record record; /* its bytes and headers are good until record_json_close */
    struct flotilla_header *headers;
    json_t *root;
};

/* False when the line is no such record. All but the value may be missing: then the partition is found by
 * key, and the time is now. Close it in any case. */
bool record_json_read(struct record_json *r, const char *line, size_t size);
void record_json_close(struct record_json *r);

#endif
