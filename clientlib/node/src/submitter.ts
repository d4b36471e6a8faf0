// Turns an input and its options into a submission: validation, inheritance, ordering, and blobs for large payloads.

import { BlobRef, type Blobs } from "./blobs.js";
import { currentParent, inherit, type Hooks, type Running } from "./context.js";
import { encodeInput, type AnyDefinition } from "./definition.js";
import { HillockError, invalid, messageOf, withOutcome } from "./errors.js";
import { HeadCache } from "./head_cache.js";
import type { Link, WaitOptions } from "./link.js";
import { taskHead, withDefaults, type SubmitOptions } from "./options.js";
import { Order } from "./order.js";
import { keyBeside, Producer, type Submission } from "./producer.js";
import { addMessage, LARGE_MESSAGE_ADVICE } from "./steps/messages.js";
import type { TransitTimer } from "./transit.js";
import * as wire from "./wire/index.js";

const HEAD_MAX = 16 << 10;
const MAY_EXIST = "the task may exist; submit with a key to make a repeat safe";

export interface Head {
  fields: wire.TaskHeadInit;
  /** The encoded `fields`, without the keys that are in `key` and `flowKey`. */
  bytes: Buffer;
  key: Buffer | undefined;
  flowKey: Buffer | undefined;
}

/** The id of a confirmed task, or the reason why there is none. */
type Outcome = bigint | { reason: unknown };
type Content = Uint8Array | BlobRef;

/** What the steps of one submission share. */
interface Progress {
  timer: TransitTimer;
  signal: AbortSignal | undefined;
  /** Its latest offer to the producer. */
  offer?: Submission;
}

export function encodeHead(fields: wire.TaskHeadInit): Buffer {
  let bytes;
  try {
    bytes = wire.encode(wire.TaskHead, fields);
  } catch (error) {
    throw invalid(`${fields.type}: ${messageOf(error)}`);
  }
  if (bytes.length <= HEAD_MAX) return bytes;

  const advice = fields.topic ? `; they include the message, so ${LARGE_MESSAGE_ADVICE}` : "";
  throw invalid(`${fields.type}: options and headers take ${bytes.length} bytes; the limit is ${HEAD_MAX}${advice}`);
}

/** Adds to an error of the library whether the task may exist. */
function reasonOf(error: unknown, signal: AbortSignal | undefined, offer: Submission | undefined): unknown {
  return error instanceof HillockError && error !== signal?.reason ? withOutcome(error, (offer?.copies ?? 0) > 0, MAY_EXIST) : error;
}

/** Undefined if the input is a blob, is invalid, or has an asynchronous schema. `submit` deals with those. */
function encodedNow(definition: AnyDefinition, input: unknown): Uint8Array | undefined {
  try {
    const content = input instanceof BlobRef ? undefined : encodeInput(definition, input, true);
    if (!(content instanceof Promise)) return content;
    content.catch(() => undefined);
  } catch {
    // The same error comes again.
  }
  return undefined;
}

/** The largest result or value that is sent inline. */
export function inlineMax({ blobAbove, payloadMax }: wire.Welcome): number {
  return Math.min(blobAbove || Infinity, payloadMax, 1 << 20);
}

/** The same for the payload of a task. */
function taskInlineMax(welcome: wire.Welcome): number {
  return welcome.taskBlobAbove || inlineMax(welcome);
}

/** @internal */
export class Submitter {
  readonly #producer: Producer;
  readonly #order: Order;
  readonly #heads = new HeadCache();
  #unconfirmed = 0;
  readonly #onIdle: (() => void)[] = [];

  constructor(private readonly link: Link, private readonly blobs: Blobs, private readonly hooks: Hooks) {
    this.#producer = new Producer(link);
    this.#order = new Order(link);
  }

  /** Resolves when no submission is in progress. */
  idle(): Promise<void> {
    return new Promise((resolve) => (this.#unconfirmed === 0 ? resolve() : this.#onIdle.push(resolve)));
  }

  /** True if `head` would depend on the features of a broker that has not answered yet. */
  needsWelcome(parent: Running | null): boolean {
    return !this.link.welcome && parent !== null;
  }

  head(definition: AnyDefinition, input: unknown, options: SubmitOptions<never>, parent: Running | null, compensation = false): Head {
    const build = (): Head => this.#newHead(definition, input, options, parent, compensation);
    const dependsOnCaller = parent !== null || compensation || this.hooks.traceContext !== undefined;
    return dependsOnCaller ? build() : this.#heads.get(definition, options, build);
  }

  #newHead(definition: AnyDefinition, input: unknown, options: SubmitOptions<never>, parent: Running | null, compensation: boolean): Head {
    const fields = taskHead(definition, input, options);
    addMessage(fields, options.message);
    if (compensation) fields.compensation = true;
    inherit(fields, withDefaults(definition, options), this.hooks, this.link.hasFlow, parent);
    const [key, flowKey] = [keyBeside(fields, "key"), keyBeside(fields, "flowKey")];
    const shared = key || flowKey ? { ...fields, key: key ? "" : fields.key, flowKey: flowKey ? "" : fields.flowKey } : fields;
    return { fields, key, flowKey, bytes: encodeHead(shared) };
  }

  /** Returns the task's id. Pass `known` if several tasks have the same head. */
  async submit(
    definition: AnyDefinition, input: unknown, options: SubmitOptions<never>, known?: Head, parent = currentParent(),
  ): Promise<bigint> {
    const { signal } = options;
    const timer = this.link.timer(options.timeout);
    const progress: Progress = { timer, signal };
    this.#unconfirmed++;
    try {
      let head = known ?? this.head(definition, input, options, parent);
      const content = input instanceof BlobRef ? input : encodeInput(definition, input, true);
      if (content instanceof Promise) content.catch(() => undefined); // it is awaited later, unless an earlier step fails
      if (this.needsWelcome(parent)) {
        await this.link.ready(progress);
        head = this.head(definition, input, options, parent);
      }
      const { orderKey } = head.fields;
      if (!orderKey) return await this.#send(head, content, progress);
      const size = content instanceof Uint8Array ? content.length : Infinity;
      const { id } = await this.#order.inTurn(orderKey, head.bytes, size, timer, signal, async () => {
        return { id: await this.#send(head, content, progress), inline: progress.offer?.head === head.bytes };
      });
      return id;
    } catch (error) {
      throw reasonOf(error, signal, progress.offer);
    } finally {
      this.#leave();
    }
  }

  /** Submits a task for each input. With a `head` for all of them, the small ones share one wait, which is much cheaper. */
  async submitEach(
    definition: AnyDefinition, inputs: unknown[], optionsOf: (at: number) => SubmitOptions<never>, head: Head | undefined,
    parent: Running | null,
  ): Promise<Outcome[]> {
    this.#unconfirmed++;
    try {
      const together = head && !head.fields.orderKey && !head.fields.afterGroup && !head.fields.after?.length;
      const outcomes = together ? await this.#submitTogether(definition, inputs, optionsOf(0), head) : [];
      const singles: Promise<unknown>[] = [];
      for (const [at, input] of inputs.entries()) {
        if (outcomes[at] !== undefined) continue;
        const single = async (): Promise<bigint> => this.submit(definition, input, optionsOf(at), head, parent);
        singles.push(single().then((id) => (outcomes[at] = id), (reason: unknown) => (outcomes[at] = { reason })));
      }
      await Promise.all(singles);
      return outcomes as Outcome[];
    } finally {
      this.#leave();
    }
  }

  /** An input has no outcome if it needs more than a place in a frame, such as an upload or an asynchronous check. */
  async #submitTogether(definition: AnyDefinition, inputs: unknown[], options: WaitOptions, head: Head): Promise<(Outcome | undefined)[]> {
    const { signal } = options;
    const outcomes = new Array<Outcome | undefined>(inputs.length).fill(undefined);
    const offers = new Map<number, Submission>();
    const timer = this.link.timer(options.timeout);
    timer.advancedAt = () => this.#producer.lineAdvancedAt([...offers.values()].find((one) => one.sequence === 0));
    try {
      const sizeMax = taskInlineMax(this.link.welcome ?? (await this.link.ready({ timer, signal })));
      await this.link.wait<void>("a confirm", { timer, signal }, (resolve) => {
        const settle = (at: number, outcome: Outcome | undefined): void => {
          this.#producer.remove(offers.get(at)!);
          offers.delete(at);
          outcomes[at] = outcome;
          if (offers.size === 0) resolve();
        };
        for (const [at, input] of inputs.entries()) {
          const bytes = encodedNow(definition, input);
          if (!bytes || bytes.length > sizeMax) break; // it and the rest are submitted singly
          const one: Submission = {
            head: head.bytes, fields: head.fields, key: head.key, flowKey: head.flowKey, bytes, alone: false, timer,
            copies: 0, sequence: 0, frame: 0,
            confirm: (id) => settle(at, id),
            fail: (error) => settle(at, error.code === "SPILL" ? undefined : { reason: reasonOf(error, signal, one) }),
          };
          offers.set(at, one);
          this.#producer.offer(one);
        }
        if (offers.size === 0) resolve();
        return () => offers.forEach((one) => this.#producer.remove(one));
      });
      return outcomes;
    } catch (error) {
      return outcomes.map((outcome, at) => outcome ?? { reason: reasonOf(error, signal, offers.get(at)) });
    }
  }

  #leave(): void {
    if (--this.#unconfirmed === 0) this.#onIdle.splice(0).forEach((resolve) => resolve());
  }

  async #send(head: Head, pending: Content | Promise<Content>, progress: Progress): Promise<bigint> {
    const { timer, signal } = progress;
    timer.advancedAt = () => this.#producer.lineAdvancedAt(progress.offer);
    const content = pending instanceof Promise ? await pending : pending;
    const welcome = this.link.welcome ?? (await this.link.ready(progress));
    const { key, afterGroup, after, dedup } = head.fields;
    const alone = Boolean((key && !head.key) || afterGroup || after?.length || dedup);
    for (let again = false; ; again = true) {
      const inline = !again && content instanceof Uint8Array && content.length <= taskInlineMax(welcome);
      const bytes = content instanceof BlobRef ? content.toBytes()
        : inline ? content : await this.blobs.storeWithin(content, timer, signal);
      const headBytes = inline ? head.bytes : encodeHead({ ...head.fields, payload: wire.PayloadKind.Blob });
      try {
        return await this.link.wait<bigint>("a confirm", progress, (confirm, fail) => {
          const one: Submission = {
            head: headBytes, fields: head.fields, key: inline ? head.key : undefined, flowKey: inline ? head.flowKey : undefined,
            bytes, alone: alone || !inline, timer, confirm, fail, copies: 0, sequence: 0, frame: 0,
          };
          this.#producer.offer((progress.offer = one));
          return () => this.#producer.remove(one);
        });
      } catch (error) {
        // The queue wants a blob, or the blob was collected before the task arrived.
        // SPILL also shows that no earlier copy was accepted (rule 5.10 of the protocol).
        const needsUpload = error instanceof HillockError && error.code === (inline ? "SPILL" : "NOT_FOUND");
        const mayExist = !inline && Boolean(progress.offer?.copies);
        if (again || !needsUpload || content instanceof BlobRef || mayExist) throw error;
      }
    }
  }
}
