/* clientlib/client/module.c: see module.h.
 *
 * 1. The loader's lock is taken once at most, and only in a plugin. A constructor or destructor holds it, and may wait for this thread. */
#include "module.h"

#include <dlfcn.h>
#include <link.h>
#include <stdatomic.h>
#include <stdbool.h>

#ifdef __GLIBC__

#pragma weak _DYNAMIC /* a static program has none */

static bool can_be_unloaded(void)
{
	const ElfW(Dyn) *entry = _DYNAMIC;
	for (; entry && entry->d_tag != DT_NULL; entry++)
		if (entry->d_tag == DT_DEBUG || (entry->d_tag == DT_FLAGS_1 && (entry->d_un.d_val & DF_1_NODELETE)))
			return false; /* only a main program has DT_DEBUG */
	return entry != NULL;
}

void module_pin(void)
{
	static atomic_bool pinned;
	Dl_info info;
	if (can_be_unloaded() && !atomic_exchange(&pinned, true) && dladdr(&pinned, &info))
		(void)dlopen(info.dli_fname, RTLD_LAZY | RTLD_NOLOAD); /* a reference that is never released */
}

#else

void module_pin(void) {} /* musl never unloads anything */

#endif
