/* broker/daemon/io_setup.c: see io_setup.h. */
#include "io_setup.h"

#include "broker/links/link.h"
#include "broker/session/defaults.h"
#include "broker/settings/config_value.h"
#include "storage/io/io_os.h"

/* A thread adds two wake-ups to each round trip, and saves nothing while there are this few connections. */
enum { AUTO_LOCAL_CONNS = 4 };

int io_setup_open(const struct config *c, uint32_t web_conns, struct io **out, char text[256])
{
	const struct io_os_config config = {
		.dir = c->data,
		.backend = (enum io_backend)c->io_backend,
		/* One more, so that the broker sees and counts a client beyond conns_max. */
		.conns_max = (uint32_t)c->conns_max + ADMIN_SPARE_CONNS + 1 + web_conns + (c->cluster_count > 0 ? LINKS_MAX : 0),
		.recv_buffers = (uint32_t)c->recv_buffers,
		.recv_buffer_bytes = (uint32_t)c->recv_buffer_bytes,
		.socket_bytes = config_socket_bytes(c),
		.spin_us = (uint32_t)c->spin_us,
	};
	return io_os_open(&config, out, text);
}

enum err io_setup_threads(const struct config *c, struct io *io, struct note *note)
{
	char text[256] = "";
	const bool automatic = c->io_threads == CONFIG_AUTO;
	const uint32_t wanted = config_io_threads(c), started = io_os_start_threads(io, wanted, automatic ? AUTO_LOCAL_CONNS : 0, text);
	if (started < wanted)
		NOTE(note, automatic ? NOTE_WARN : NOTE_ERROR, "io", automatic ? "few_threads" : "refused", NOTE_U64("io_threads", wanted),
		     NOTE_U64("started", started), NOTE_STR("text", text));
	else if (started > 0)
		NOTE(note, NOTE_INFO, "io", "threads", NOTE_U64("count", started));
	return started == wanted || automatic ? ERR_OK : ERR_UNAVAILABLE;
}
