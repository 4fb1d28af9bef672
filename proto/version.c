/* Holds the version of this build. See version.h. */
#include "proto/version.h"

const char *const version_text = FLOTILLA_VERSION;
const char *const version_of_node = "flotillad/" FLOTILLA_VERSION;
const char *const version_of_library = "libflotilla " FLOTILLA_VERSION;

_Static_assert(sizeof(FLOTILLA_VERSION) <= VERSION_TEXT_MAX, "the version is too long");
