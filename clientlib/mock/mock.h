/* clientlib/mock/mock.h: a broker in memory that speaks frames, behind mock://. It knows nothing of the client above it. */
#pragma once

#include "wire/base/span.h"

struct mock;
struct mock *mock_new(void);
void mock_free(struct mock *m);
void mock_connect(struct mock *m);     /* a new connection: what the last one left half said is gone */
void mock_input(struct mock *m, struct span bytes); /* whole frames */
struct buf *mock_output(struct mock *m);
void mock_advance(struct mock *m, uint64_t ms); /* its clock */
void mock_principal(struct mock *m, const char *name);
void mock_cut(struct mock *m);         /* as a broker sees the end of a connection and of the grace behind it */
