/* Draws definitions that are valid more often than not, as costly as their limits allow, and that name the
 * objects of another user. The names of the settings come from the product's tables, so a new setting is
 * attacked without a change here. */
#ifndef HOSTILE_DRAW_H
#define HOSTILE_DRAW_H

#include <jansson.h>
#include <stdint.h>

enum { DRAW_NAMES = 6 }; /* The hostile user has so many names for each kind of object. */

struct draw {
    uint64_t state; /* The seed, at first. */
    const char *vhost;
};

unsigned draw_below(struct draw *d, unsigned limit);
/* Returns a new string with one of the hostile user's names. `kind` is "queue", "exchange" and so on. */
json_t *draw_name(struct draw *d, const char *kind);

struct drawn_call {
    const char *operation;
    json_t *arguments;  /* A new object. */
    const char *varied; /* The argument that makes a repetition store another definition, or NULL. */
};
struct drawn_call draw_definition(struct draw *d);
/* Returns a call that stores as many bytes as one definition of its kind can. `kind` may be any number. */
struct drawn_call draw_filler(struct draw *d, unsigned kind);
/* Returns the arguments for publishing a message that is costly for the drawn filters and schemas. */
json_t *draw_message(struct draw *d);

#endif
