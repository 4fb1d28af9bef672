/* The ids of hosts and cores, which clients need too. */
#ifndef BASE_NODE_ID_H
#define BASE_NODE_ID_H

#include "proto/node_id.h"

#endif
