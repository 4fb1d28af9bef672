/* Records what simulated nodes do with golden data: which files they read or change, and which kinds of
 * entries and fields they decode. The linker's --wrap leads their calls through this module. */
#ifndef GOLDEN_DATA_OBSERVER_H
#define GOLDEN_DATA_OBSERVER_H

#include "node/env/env.h"
#include <jansson.h>

/* Adds a file's content to the golden data. What the nodes decode counts only if it is a part of that data,
 * because they also decode what they have written themselves. */
void observer_add_content(const void *data, size_t size);
/* Counts the types of a journal's records as decoded. A node reads all of them when it starts. */
void observer_add_journal(struct env *env, const char *path);
/* Returns a new object with all that has happened so far:
 *
 *   files   path: {action: its lowest position}, for "read", "written", "truncated" and "removed"
 *   kinds   "Message.field" or "enum number": true
 *   fields  "Message.field": true, for all fields that this build can store */
json_t *observer_report(void);
void observer_clear_files(void);

#endif
