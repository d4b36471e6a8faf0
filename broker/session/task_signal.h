/* broker/session/task_signal.h: the shard's own tasks_hooks.signal, for a feature that replaces that hook. */
#pragma once

struct holder;
struct signal_item;

/* Queues the signal for the holder's connection, if it has one. `ctx` is the shard. */
void task_signal_send(void *ctx, struct holder *holder, const struct signal_item *item);
