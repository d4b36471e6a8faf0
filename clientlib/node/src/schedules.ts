// Schedules: tasks that the broker submits by a cron expression, at an interval, or once. Sections 9.5 to 9.7 of the protocol.
import { BlobRef, type Blobs } from "./blobs.js";
import { plainCron, zoneChanges } from "./cron.js";
import { definitionOf, encodeInput, type Target } from "./definition.js";
import { invalid } from "./errors.js";
import type { Link, WaitOptions } from "./link.js";
import { checkOptions, type SubmitOptions, TASK_OPTIONS, taskHead, WAIT_OPTIONS } from "./options.js";
import { only, request, unless } from "./requests.js";
import { choice, codeName, count, dateOf, encoded, headersOf, idOf, timeOf } from "./values.js";
import * as wire from "./wire/index.js";

const OVERLAP = ["allow", "skip", "replace"] as const;
const MISSED = ["skip", "once", "all"] as const;
const NOT_IN_SCHEDULES = [
  "key", "keyWindow", "parent", "group", "after", "afterFailure", "afterGroup", "groupSize", "inherit", "inheritPriority",
] as const;
const INLINE_MAX = 65_536;
const DATED = ["delay", "expires", "totalTimeout"] as const;

/** When a schedule fires. Give exactly one of `cron`, `every` and `at`. */
export interface Timing {
  /** Five fields as in crontab(5), such as "0 3 * * *", or a name such as "@daily". */
  cron?: string;
  /** The time zone of `cron`, such as "Europe/Berlin". Default: UTC. */
  zone?: string;
  /** An interval in milliseconds, at least 1,000. It counts from the creation of the schedule. */
  every?: number;
  /** The only time. */
  at?: Date;
  /** If the previous task has not ended: submit another one ("allow", the default), skip this time, or cancel and replace it. */
  overlap?: (typeof OVERLAP)[number];
  /** For times that passed while the broker was down: submit nothing ("skip", the default), one task, or one for each. */
  missed?: (typeof MISSED)[number];
}

/** The options of the tasks that a schedule submits. */
export type ScheduledOptions<Input> = Omit<SubmitOptions<Input>, (typeof NOT_IN_SCHEDULES)[number] | "message">;

/** A schedule as the broker has it. */
export interface Schedule extends Timing {
  name: string;
  /** The type of its tasks. */
  type: string;
  headers: Record<string, string>;
  paused: boolean;
  /** When it fires next, and when it last did. */
  nextAt: Date | undefined;
  lastAt: Date | undefined;
  /** The id of its latest task. */
  lastTask: string | undefined;
  /** The error code with which its latest task was refused. */
  lastError: string | undefined;
  /** How many times it has fired, and how many it has skipped. */
  fired: number;
  skipped: number;
  /** Why it does not fire, if its owner has lost the permission to submit its tasks. */
  suspended: string | undefined;
}

function encodeTiming(timing: Timing): wire.ScheduleInfoInit {
  checkOptions("a schedule", timing, ["cron", "zone", "every", "at", "overlap", "missed"]);
  const { cron, zone, every, at, overlap = "allow", missed = "skip" } = timing;
  const given = [cron, every, at].filter((one) => one !== undefined);
  if (given.length !== 1) throw invalid("a schedule needs exactly one of cron, every and at");
  if (cron !== undefined && typeof cron !== "string") throw invalid('cron must be a string such as "0 3 * * *"');
  if (zone !== undefined && cron === undefined) throw invalid("zone applies only to cron");
  return {
    cron: cron && plainCron(cron), zoneName: zone, zone: zone === undefined ? undefined : zoneChanges(zone),
    everyMs: every === undefined ? 0 : count("every", every, 1000, 366 * 86_400_000), atMs: timeOf("at", at),
    overlap: choice("overlap", overlap, OVERLAP), misfire: choice("missed", missed, MISSED),
  };
}

function scheduleOf(info: wire.ScheduleInfo): Schedule {
  const head = wire.decode(wire.TaskHead, info.head);
  return {
    name: info.name, type: head.type, headers: headersOf(head), paused: info.paused,
    ...(info.cron ? { cron: info.cron, zone: info.zoneName || "UTC" } : info.everyMs ? { every: info.everyMs } : { at: dateOf(info.atMs) }),
    overlap: OVERLAP[info.overlap], missed: MISSED[info.misfire],
    nextAt: dateOf(info.nextMs), lastAt: dateOf(info.lastMs), lastTask: idOf(info.lastTask), lastError: codeName(info.lastCode),
    fired: Number(info.firedTotal), skipped: Number(info.skippedTotal), suspended: info.suspended || undefined,
  };
}

/** The schedules of the client's namespace, as `client.schedules`. The broker stores and fires them, so no client has to keep running. */
export class Schedules {
  readonly #link: Link;
  readonly #blobs: Blobs;

  /** @internal */
  constructor(link: Link, blobs: Blobs) {
    this.#link = link;
    this.#blobs = blobs;
  }

  /**
   * Creates a schedule, or replaces the one with this name. You can call it at every start of your program: a paused schedule
   * stays paused, and the next firing stays if the timing is unchanged.
   */
  async upsert<Input>(
    name: string, timing: Timing, task: Target<Input>, input: NoInfer<Input> | BlobRef, options: ScheduledOptions<NoInfer<Input>> = {},
  ): Promise<void> {
    const definition = definitionOf(task), times = encodeTiming(timing), wait = { timeout: options.timeout, signal: options.signal };
    checkOptions(`schedule ${name}`, options, [...TASK_OPTIONS, ...WAIT_OPTIONS]);
    const given: SubmitOptions<never> = options;
    const refused = NOT_IN_SCHEDULES.find((option) => given[option] ?? (!option.startsWith("inherit") && definition.options[option]));
    if (refused) throw invalid(`the tasks of a schedule cannot have the option "${refused}"`);
    const dated = DATED.find((option) => (given[option] ?? definition.options[option]) instanceof Date);
    if (dated) throw invalid(`in a schedule, "${dated}" must be a number of milliseconds, because it applies to each task`);
    const head = taskHead(definition, input, options);
    const data = input instanceof BlobRef ? input : await encodeInput(definition, input);
    const { kind, bytes } = await this.#blobs.pack(data, wait, INLINE_MAX);
    const spec = { ...times, head: encoded(`schedule ${name}`, wire.TaskHead, { ...head, payload: kind }), payload: bytes };
    const fields = { name, spec };
    if (!(await unless("EXISTS", request(this.#link, "ScheduleAdd", fields, wait)))) await request(this.#link, "ScheduleSet", fields, wait);
  }

  /** Returns a schedule with the encoded input of its tasks. Fails with `NOT_FOUND` if there is none with this name. */
  async get(name: string, options: WaitOptions = {}): Promise<Schedule & { payload: Uint8Array | BlobRef }> {
    const info = only((await request(this.#link, "ScheduleShow", { name }, options)).specs);
    const isBlob = wire.decode(wire.TaskHead, info.head).payload === wire.PayloadKind.Blob;
    return { ...scheduleOf(info), payload: isBlob ? BlobRef.fromBytes(info.payload) : info.payload };
  }

  /** Returns all schedules. */
  async list(options: WaitOptions = {}): Promise<Schedule[]> {
    return (await request(this.#link, "ScheduleList", {}, options)).specs.map(scheduleOf);
  }

  /** Removes a schedule, and returns whether it existed. Its tasks stay. */
  remove(name: string, options: WaitOptions = {}): Promise<boolean> {
    return unless("NOT_FOUND", request(this.#link, "ScheduleRemove", { name }, options));
  }

  /** Stops a schedule from firing. */
  async pause(name: string, options: WaitOptions = {}): Promise<void> {
    await request(this.#link, "SchedulePause", { name }, options);
  }

  /** Lets a paused schedule fire again. */
  async resume(name: string, options: WaitOptions = {}): Promise<void> {
    await request(this.#link, "ScheduleResume", { name }, options);
  }

  /** Submits the schedule's task now, in addition to its scheduled times. */
  async run(name: string, options: WaitOptions = {}): Promise<void> {
    await request(this.#link, "ScheduleRun", { name }, options);
  }
}
