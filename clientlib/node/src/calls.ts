// The calling side of calls, and the list of workers that you can call. Section 12 of the protocol.
import { BlobRef, type Blobs } from "./blobs.js";
import { type Hooks, running, withTrace } from "./context.js";
import { type AnyDefinition, decodeOutput, encodeInput, unpack } from "./definition.js";
import { because, errorOf, HillockError, invalid, itemCause, refusal, remoteError, withOutcome, type Cause } from "./errors.js";
import { Inbox } from "./inbox.js";
import type { Link, WaitOptions } from "./link.js";
import { checkOptions, headerList, predicate, type SubmitOptions, timeoutOf } from "./options.js";
import { onAbort, performance, startTimer } from "./timing.js";
import { IN_TRANSIT, TransitTimer } from "./transit.js";
import { encoded } from "./values.js";
import * as wire from "./wire/index.js";

const { ErrorCode, FrameKind } = wire;
/** A worker's offer to serve one task type. */
export interface Registration {
  /** The task type that it serves. */
  service: string;
  /** The name of the worker's client. */
  client: string;
  /** The worker's parameters as text, such as `gpu="A100", vram_gb=80`. */
  params: string;
  /** True while the worker is disconnected and its session can still resume. */
  away: boolean;
  /** Identifies the registration for as long as the worker's session lasts. */
  address: string;
}

/** Options of a call. Of the defaults in a task's definition, `require`, `headers`, `trace` and `fingerprint` apply. */
export interface CallOptions extends Pick<SubmitOptions, "require" | "headers" | "trace" | "fingerprint"> {
  /** Call this worker, from `client.directory()`. Default: the least busy worker that matches. */
  to?: Pick<Registration, "address">;
  /** If no worker matches, wait for one until the timeout. Default: false, which fails at once with `NOT_DELIVERED`. */
  wait?: boolean;
  /** The deadline of the whole call in milliseconds, at most one day, which `Infinity` stands for. Default: the client's timeout. */
  timeout?: number;
  /** Cancels the call. The worker's signal is aborted, too. */
  signal?: AbortSignal;
}

/** Options of a streamed call. */
export interface StreamOptions extends CallOptions {
  /** If more bytes than this have arrived and are still unread, the stream fails with `RESOURCE_EXHAUSTED`. Default: 64 MiB. */
  bufferMax?: number;
}

/** Options of `client.directory()`. */
export type DirectoryOptions = WaitOptions & Pick<CallOptions, "require">;

type Mode = "one" | "stream" | "all";
interface Answer {
  item: wire.AnswerItem;
  data: Uint8Array;
  cause: Cause | undefined;
}

class Answers extends Inbox<Answer> {
  /** When the broker has last extended the call. */
  inTransitAt = -Infinity;
}

const CALL_OPTIONS = ["require", "headers", "trace", "fingerprint", "timeout", "signal"];
const OPTIONS = { one: [...CALL_OPTIONS, "to", "wait"], stream: [...CALL_OPTIONS, "to", "wait", "bufferMax"], all: CALL_OPTIONS };
const BUFFER_MAX = 64 << 20;
const ANSWER_COST = 128;
const DEADLINE_MAX = 86_400_000;
// The broker reports a passed deadline itself. The client waits a little longer, in case the broker hangs.
const DEADLINE_SLACK = 1000;
// A smaller input is not worth a timer of its own, because it takes only a few waits.
const QUICK_UPLOAD_BYTES = 64 << 10;
const DIRECTORY_MAX = 1 << 20;

function parseAddress(address: string): { session: bigint; entry: number } {
  const [, session, entry] = /^([0-9a-f]{1,16})\/(\d{1,10})$/.exec(address) ?? [];
  if (!session) throw invalid(`invalid worker address "${address}": pass an item of client.directory() as "to"`);
  return { session: BigInt(`0x${session}`), entry: Number(entry) };
}

/** Calls are never repeated, so a lost connection ends all of them. @internal */
export class Calls {
  readonly #open = new Map<bigint, Answers>();
  readonly #correlations = new Map<number, bigint>();
  readonly #lookups = new Map<number, Inbox<wire.Changes>>();
  #last = 0n;

  constructor(private readonly link: Link, private readonly blobs: Blobs, private readonly hooks: Hooks) {
    link.on(FrameKind.Answer, ({ message, payload }) => {
      let at = 0;
      for (const [place, item] of message.items.entries()) {
        const cause = item.code ? itemCause(message, place) : undefined;
        const data = payload.subarray(at, (at += item.size)), answers = this.#open.get(item.call);
        if (item.more === IN_TRANSIT) {
          if (answers) answers.inTransitAt = performance.now();
          continue;
        }
        // A part that waits unread must not keep the whole receive buffer alive.
        if (answers?.put({ item, data: answers.length ? Buffer.from(data) : data, cause }, item.size + ANSWER_COST) === false) {
          this.#cancel(item.call, errorOf(ErrorCode.ResourceExhausted, "the worker sends faster than you read, and bufferMax is reached"));
        } else if (!item.more) {
          this.#open.delete(item.call);
        }
      }
    });
    link.onRefusal(FrameKind.Call, (error, correlation) => {
      const call = this.#correlations.get(correlation) ?? 0n;
      this.#open.get(call)?.end(refusal(error));
      this.#open.delete(call);
    });
    link.on(FrameKind.Changes, ({ message }) => {
      const changes = this.#lookups.get(message.watch);
      if (changes?.put(message, message.items.length + 1) === false) changes.abort(errorOf(ErrorCode.TooBig, "too many registrations"));
    });
    link.onRefusal(FrameKind.Watch, (error, watch) => this.#lookups.get(watch)?.end(refusal(error)));
    link.add({
      hasCalls: () => this.#open.size > 0,
      down: (error) => {
        for (const answers of this.#open.values()) answers.end(withOutcome(error, true));
        for (const changes of this.#lookups.values()) changes.end(link.ended);
        this.#open.clear();
      },
    });
  }

  async call(definition: AnyDefinition, input: unknown, options: CallOptions): Promise<unknown> {
    const call = await this.#start("one", definition, input, options);
    try {
      return await this.#value(definition, await call.next(), "output", options);
    } finally {
      call.end();
    }
  }

  async *stream(definition: AnyDefinition, input: unknown, options: StreamOptions): AsyncGenerator<unknown, void> {
    const call = await this.#start("stream", definition, input, options);
    try {
      for (let more = 1; more; ) {
        const answer = await call.next();
        more = answer.item.more;
        if (!more && !answer.item.code && !answer.data.length) return;
        yield await this.#value(definition, answer, more ? "yields" : "output", options);
      }
    } finally {
      call.end();
    }
  }

  async callAll(definition: AnyDefinition, input: unknown, options: CallOptions): Promise<PromiseSettledResult<unknown>[]> {
    const call = await this.#start("all", definition, input, options);
    const values: Promise<PromiseSettledResult<unknown>[]>[] = [];
    try {
      for (let more = 1; more; ) {
        const answer = await call.next(), value = this.#value(definition, answer, "output", options);
        more = answer.item.more;
        if (!more && !values.length && !answer.item.session && answer.item.code !== ErrorCode.Timeout) await value; // no worker got it
        values.push(Promise.allSettled([value]));
      }
    } finally {
      call.end();
    }
    const settled = (await Promise.all(values)).flat();
    options.signal?.throwIfAborted();
    return settled;
  }

  async directory(service: string, options: DirectoryOptions): Promise<Registration[]> {
    checkOptions("directory", options, ["require", "timeout", "signal"]);
    const where = predicate(options.require);
    for (;;) { // once for each connection
      await this.link.ready(options);
      if (!this.link.connected) continue;
      const watch = this.link.nextNumber(), changes = new Inbox<wire.Changes>(this.link, "the list of workers", DIRECTORY_MAX);
      const found: Registration[] = [];
      this.#lookups.set(watch, changes);
      try {
        this.link.send(FrameKind.Watch, { watch, service, where, once: true }, undefined, watch);
        for (let page; (page = await changes.take(options)); ) {
          if (page.begin) found.length = 0;
          for (const { entry, client, away, session } of page.items) {
            const { service, params, id } = entry!; // the field is required
            found.push({ service, client, params, away, address: `${session.toString(16)}/${id}` });
          }
          if (page.end) return found;
          if (found.length > DIRECTORY_MAX) throw errorOf(ErrorCode.TooBig, "too many registrations");
        }
      } finally {
        this.#lookups.delete(watch);
      }
    }
  }

  #cancel(call: bigint, error?: unknown): void {
    this.#open.get(call)?.end(error);
    if (this.#open.delete(call)) this.link.send(FrameKind.CallCancel, { calls: [call] });
  }

  /** The `timeout` of an upload limits only each of its waits. */
  async #packWithin(data: Uint8Array | BlobRef, timeout: number, signal: AbortSignal | undefined): ReturnType<Blobs["pack"]> {
    if (data instanceof BlobRef || data.length < QUICK_UPLOAD_BYTES) return this.blobs.pack(data, { timeout, signal });

    signal?.throwIfAborted();
    const limit = new AbortController();
    const removeListener = signal && onAbort(signal, () => limit.abort(signal.reason));
    const cancelTimer = startTimer(timeout, () => limit.abort(errorOf(ErrorCode.Timeout, "timed out waiting for the upload")));
    try {
      return await this.blobs.pack(data, { timeout, signal: limit.signal });
    } finally {
      cancelTimer();
      removeListener?.();
    }
  }

  async #start(mode: Mode, definition: AnyDefinition, input: unknown, options: StreamOptions) {
    checkOptions(`a call of ${definition.name}`, options, OPTIONS[mode]);
    const { link } = this, { signal, to, wait, bufferMax = BUFFER_MAX } = options, defaults = definition.options;
    if (to && (wait || options.require)) throw invalid('the option "to" cannot be combined with "wait" or "require"');
    if (!(bufferMax > 0)) throw invalid(`bufferMax must be a positive number of bytes, got ${bufferMax}`);
    const given = timeoutOf(options.timeout, link.timeout), timeout = given === Infinity ? DEADLINE_MAX : given;
    if (timeout > DEADLINE_MAX) throw invalid(`the timeout of a call must be at most one day, got ${timeout} ms`);
    const isDeadline = options.timeout !== undefined;
    let deadline = performance.now() + timeout;
    const target = to ? parseAddress(to.address) : { service: definition.name, where: predicate(options.require ?? defaults.require) };
    const { trace, headers } = withTrace(this.hooks, options.trace ?? defaults.trace, { ...defaults.headers, ...options.headers });
    const data = input instanceof BlobRef ? input : await encodeInput(definition, input);
    let payload;
    try {
      payload = await (isDeadline ? this.#packWithin(data, timeout, signal) : this.blobs.pack(data, { signal }));
      const wasUploaded = payload.kind === wire.PayloadKind.Blob && !(data instanceof BlobRef);
      if (wasUploaded && !isDeadline) deadline = performance.now() + timeout;
      while (!link.takesCalls) await link.ready({ timeout: left(deadline), signal }, false);
    } catch (error) {
      throw error instanceof HillockError && error !== signal?.reason ? withOutcome(error, false) : error;
    }
    signal?.throwIfAborted();

    const head = encoded(`a call of ${definition.name}`, wire.EventHead, {
      type: definition.name, payload: payload.kind, trace, headers: headerList(headers),
      fingerprint: options.fingerprint ?? defaults.fingerprint,
    });
    const { bytes } = payload;
    let call = 0n, correlation = 0;
    const send = (): Answers => {
      this.#correlations.delete(correlation);
      [call, correlation] = [++this.#last, link.nextNumber()];
      link.send(FrameKind.Call, {
        ...target, first: call, wait, all: mode === "all", stream: mode === "stream", head, sizes: [bytes.length],
        deadlineMs: left(deadline), defaultDeadline: !isDeadline,
      }, [bytes], correlation);
      const inbox = new Answers(link, `the answer of ${definition.name}`, bufferMax);
      this.#open.set(call, inbox);
      this.#correlations.set(correlation, call);
      return inbox;
    };
    let answers = send();
    // A stream may be paused at a yield, where no wait would notice the signal.
    const removeListener = signal && onAbort(signal, () => this.#cancel(call, signal.reason));
    return {
      next: async (): Promise<Answer> => {
        const waitEnds = answers.length ? undefined : running.getStore()?.waitsFor({ type: definition.name, isCall: true });
        try {
          for (; ; answers = send()) { // again if the broker has returned the call before a move
            const timer = new TransitTimer(link.transit, left(deadline) + DEADLINE_SLACK, isDeadline);
            timer.advancedAt = () => answers.inTransitAt + timeout + DEADLINE_SLACK - timer.timeout; // it may have only a rest
            const answer = (await answers.take({ signal, timer }))!;
            if (!isDeadline) deadline = Math.max(deadline, timer.end - DEADLINE_SLACK); // the broker counts from the call's arrival
            if (!wait || answer.item.code !== ErrorCode.Unavailable || answer.item.session) return answer;
            while (!link.takesCalls) await link.ready({ timeout: left(deadline), signal }, false);
          }
        } catch (error) {
          throw error instanceof HillockError && error.code === "TIMEOUT" && error !== signal?.reason ? withOutcome(error, true) : error;
        } finally {
          waitEnds?.();
        }
      },
      end: (): void => {
        removeListener?.();
        this.#correlations.delete(correlation);
        this.#cancel(call);
      },
    };
  }

  async #value(definition: AnyDefinition, answer: Answer, part: "output" | "yields", { signal }: WaitOptions): Promise<unknown> {
    const { item, data, cause } = answer;
    if (item.code) {
      const error = because(remoteError(item.code, data, item.appCode), cause);
      const mayHaveRun = item.code === ErrorCode.Timeout || (item.code === ErrorCode.NotDelivered && item.session);
      throw mayHaveRun ? withOutcome(error, true) : error;
    }
    const payload = { kind: item.payload, bytes: data };
    return await unpack(this.blobs, definition.codec, payload, { signal }, (bytes) => decodeOutput(definition, bytes, part));
  }
}

/** The milliseconds until a deadline, and at least 1. */
function left(deadline: number): number {
  return Math.max(Math.ceil(deadline - performance.now()), 1);
}
