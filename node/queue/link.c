#include "node/queue/link.h"
