/* clientlib/mock/mock_none.c: replaces the mock in the minimal build. None can be made, so only mock_new and mock_free are called. */
#include "mock.h"

struct mock *mock_new(void) { return NULL; }
void mock_free(struct mock *m) { ENSURE(m == NULL); }

#pragma GCC diagnostic ignored "-Wunused-parameter"
void mock_connect(struct mock *m) { abort(); }
void mock_input(struct mock *m, struct span bytes) { abort(); }
struct buf *mock_output(struct mock *m) { abort(); }
void mock_advance(struct mock *m, uint64_t ms) { abort(); }
void mock_principal(struct mock *m, const char *name) { abort(); }
void mock_cut(struct mock *m) { abort(); }
