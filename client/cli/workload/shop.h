/* The traffic of a small web shop, which gives the console and `flotilla top` something to show.
 *
 *   topic orders --> groups billing and reporting, and queue fraud.review
 *   billing --> topic payments, and exchange shop --> queues shipping, invoices and email.receipts
 *
 * All messages about one order share a correlation id. The group `reporting` reads in bursts, so it lags, and
 * the workers fail for a few orders. Every topic and queue has a size limit. */
#ifndef CLI_WORKLOAD_SHOP_H
#define CLI_WORKLOAD_SHOP_H

#include "flotilla.h"
#include "proto/error.h"

enum { SHOP_TICK_MS = 100 };

struct shop;

/* Creates the definitions that do not exist, and clients that live as long as the process. Returns NULL and a
 * message on failure. */
struct shop *shop_open(struct flotilla_client *client, struct error *error);
/* Does the work of one tick. It drops the messages that the cluster does not accept in time. */
void shop_tick(struct shop *shop);

#endif
