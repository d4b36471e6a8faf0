// Notices a worker that serves the same tasks as an earlier one of this process, with another handler. A hot reload leaves that behind.
//
// The earlier worker is not replaced, because a program may have both on purpose.

import { sharedByCopies } from "../copies.js";
import type { Link } from "../link.js";
import type * as wire from "../wire/index.js";

interface Serving {
  /** Equal for workers that the broker treats alike. */
  readonly key: string;
  readonly handler: unknown;
}

/** A reload may load this package again, too. */
const serving = sharedByCopies("serving", new Set<Serving>());

/** Warns if the worker has a rival. Call the returned function when the worker takes no more tasks. */
export function watchRivals(link: Link, { service, byQueue = false, params, vnets = [] }: wire.EntryInit, handler: unknown): () => void {
  const key = JSON.stringify([String(link.welcome?.store), link.namespace, service, byQueue, params, vnets]);
  if ([...serving].some((other) => other.key === key && other.handler !== handler)) {
    link.log.warn(`${service}: this process already serves it with another handler, and each of them gets some of the tasks; `
      + "after a hot reload, close the old worker or its client");
  }

  const own = { key, handler };
  serving.add(own);
  return () => void serving.delete(own);
}
