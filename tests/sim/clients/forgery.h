/* The simulated clients forge reserved headers, and no log may store one. */
#ifndef SIM_CLIENTS_FORGERY_H
#define SIM_CLIENTS_FORGERY_H

#include "proto/batch.h"

/* Returns the number of headers, 0 or 1, that it has forged for the client's record with this number. */
size_t forgery_make(uint64_t number, struct record_header *header);
/* Returns a header of forgery_make, or NULL. */
const struct record_header *forgery_find(const struct record *record);

#endif
