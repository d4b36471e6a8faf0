/* tools/gateway/ws.h: WebSockets with text messages, on wslay. */
#pragma once

#include "request.h"

struct ws;
typedef void ws_message_fn(struct request *r, struct span text);

/* Answers the request. That lives as long as the socket: its `over` says when both have ended. NULL: no handshake, and refused. */
struct ws *ws_accept(struct request *r, ws_message_fn *message);
/* Takes the document. A reader that falls far behind is cut off. */
void ws_send(struct ws *ws, json_t *document);
void ws_send_text(struct ws *ws, struct span text);
size_t ws_backlog(const struct ws *ws);
void ws_close(struct ws *ws, uint16_t code, const char *why);
void ws_drop(struct ws *ws); /* at once; for peer.c */
