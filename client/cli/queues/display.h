/* Shows messages and bindings as text and as JSON. */
#ifndef CLI_QUEUES_DISPLAY_H
#define CLI_QUEUES_DISPLAY_H

#include "client/cli/queues/session.h"

enum { DISPLAY_TEXT_SIZE = 32 };
/* A state that only a live tail shows, and that the library therefore lacks. */
#define DISPLAY_SETTLED ((enum flotilla_message_state)(FLOTILLA_MESSAGE_MOVING + 1))

/* These functions format into `out` and return it: a duration such as "3m20s", a UTC time, and the id
 * of a message (proto/queue/position.h). */
const char *display_age(char out[DISPLAY_TEXT_SIZE], int64_t age_ms);
const char *display_time(char out[DISPLAY_TEXT_SIZE], int64_t time_ms);
/* Includes the milliseconds. */
const char *display_exact_time(char out[DISPLAY_TEXT_SIZE], int64_t time_ms);
const char *display_id(char out[DISPLAY_TEXT_SIZE], const struct flotilla_message *message);
const char *display_item_id(char out[DISPLAY_TEXT_SIZE], const json_t *message); /* From an API result. */
const char *display_state(const struct flotilla_message *message);

/* Adds a cell with the beginning of the bytes, which may be NULL. */
void display_preview_cell(struct cli_table *table, const void *data, size_t size);
/* Returns the text of that cell, which the caller frees. */
char *display_preview(const void *data, size_t size);
void display_header_cell(struct cli_table *table, const struct flotilla_message *message, const char *name);
/* Prints a line of a description, with the values of consecutive lines aligned. */
void display_field(const char *label, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Prints a field for each entry of a map, which may be NULL. */
void display_map(const char *label, const json_t *map);
/* Prints the manager, the rules and the attributes of a topic, a queue or an exchange, if it has any. */
void display_management(const json_t *object);

/* Prints a message's body. A terminal gets its control characters escaped. Any other output gets the exact
 * bytes, and a newline if `adds_newline` is true. */
void display_body(const struct flotilla_message *message, bool adds_newline);
/* Prints everything about a message: its state, its history as a dead letter, its headers and its body. */
void display_message(const struct flotilla_message *message);
/* Returns the same as JSON. Bytes that are not valid UTF-8 are in members whose names end in _base64. */
json_t *display_message_json(const struct flotilla_message *message);

/* Prints the bindings in the description of a queue or an exchange. */
void display_bindings(const json_t *description);

#endif
