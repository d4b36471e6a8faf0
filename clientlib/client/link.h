/* clientlib/client/link.h: for a program with many clients of one broker: sharing which node answers, and noticing a silent one before the
 * heartbeat does. Private; the gateway and the command use it. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct hlk;

/* Writes the URLs for opening another client, starting with the node that `c` is connected to, or that has just refused its
 * credentials. Writes "" if there is no such node, or no choice. */
void link_urls(const struct hlk *c, char *urls, size_t size);
/* If `c` is still looking for a broker and knows the first of these URLs, it tries that one next. Not for callbacks. */
void link_follow(struct hlk *c, const char *urls);

/* Of a connected client: when it last received bytes, on the monotonic clock. While reading is paused, that is now. */
int64_t link_heard_ms(const struct hlk *c);
void link_ping(struct hlk *c);

/* True while the broker has yet to get or acknowledge results and answers that can take long on a slow link. */
bool link_has_large_reports(const struct hlk *c);

/* Changes when the connection is lost, but not when a follower keeps it through a change of leader. */
uint32_t link_drops(const struct hlk *c);

/* Before the first connection: asks a follower to relay this client instead of redirecting it to the leader. */
void link_stay(struct hlk *c);
/* All clients beside this one have the same TLS options. They then share one context, and its files are read only once. */
void link_share_tls(struct hlk *c);
bool link_redirected(const struct hlk *c); /* is it connected to a node that its URLs do not name? */
/* hlk_serve_wait without the wait: HLK_AGAIN until the client has a session and the broker has answered its registrations. */
int link_registered(struct hlk *c);
/* Use it in place of hlk_flush and hlk_fd, directly before each poll. The library then needs no system call to wake that poll.
 * Held reports stay held: see report_timing.h. */
int link_before_poll(struct hlk *c);
