/* clientlib/client/module.h: keeps this code loaded where something could run it after dlclose. Private.
 *
 * It matters for a plugin that links libhillock.a: the linker marks libhillock.so as never to be unloaded. Two things outlive a client:
 * the thread of a look-up (resolve.c), and the callback that wolfSSL keeps for the whole process (net_tls.c). libc removes the fork
 * handlers by itself, and no thread-local variable has a destructor. */
#pragma once

/* The shared object that contains this code is never unloaded from now on. Undoing that could unload it under the caller. */
void module_pin(void);
