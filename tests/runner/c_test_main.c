/* The linker takes this member of the library only for a program that has no main of its own. */
#include "tests/runner/c_test.h"

int main(int argc, char **argv)
{
    return test_main(argc, argv);
}
