// Administrative requests by the name of their verb, with typed specs and paging. Section 9 of the protocol.
import { errorOf, HillockError, invalid } from "./errors.js";
import type { Link, WaitOptions } from "./link.js";
import { checkOptions, flowOptionIn, taskId, type TaskIdLike, tooOld } from "./options.js";
import { encoded } from "./values.js";
import * as wire from "./wire/index.js";

const { ErrorCode } = wire;
/** The verbs of the protocol, such as "QueueShow" or "WorkerList". */
export type Verb = Exclude<keyof typeof wire.Verb, "None">;

// The table in the specs of a verb, by the start of the verb's name. The first match applies.
const SPECS = {
  TaskWhy: wire.WhyReason, TaskRerun: wire.BlobInfo, WorkerShow: wire.WorkerShow, Worker: wire.BlockInfo, QueueLimit: wire.FlowLimit,
  Type: wire.TypeInfo, Schedule: wire.ScheduleInfo, Redrive: wire.RedriveInfo, Group: wire.GroupInfo, Blob: wire.BlobInfo,
  Cluster: wire.MemberInfo, "": wire.AccessInfo,
};

// A program may build a `Reply` itself, as in a test. So each field that its tables have gained since 0.6.0 is optional.
type WithOptional<Table, Added extends keyof Table> = Omit<Table, Added> & Partial<Pick<Table, Added>>;
type ReplyFields = WithOptional<wire.Reply,
  "passStep" | "cutOffForMarkers" | "codeVersion" | "handBacks" | "fixedLeftMs" | "silenceMs" | "extendMovesLease">;
type EntryRow = Omit<wire.WorkerEntry, "entry"> & { entry: WithOptional<wire.Entry, "codeVersion" | "tasksOnly"> | undefined };
type SpecRow<Spec> = Spec extends wire.MemberInfo ? WithOptional<wire.MemberInfo, "cordoned">
  : Spec extends wire.WorkerShow ? Omit<wire.WorkerShow, "entries"> & { entries: EntryRow[] } : Spec;
type TaskInfo = WithOptional<wire.TaskInfo, "blobSize">;
type QueueInfo = WithOptional<wire.QueueInfo, "closed" | "hasPayloadBytes" | "payloadBytes">;

type Prefixes = Exclude<keyof typeof SPECS, "">;
type Prefix<V extends Verb> = V extends Prefixes ? V : { [P in Prefixes]: V extends `${P}${string}` ? P : never }[Prefixes];
type SpecTable<V extends Verb> = (typeof SPECS)[[Prefix<V>] extends [never] ? "" : Prefix<V>];
type SpecTypes<V extends Verb> = SpecTable<V> extends wire.Table<infer Spec, infer Init> ? [SpecRow<Spec>, Init] : never;

/** The fields of a request, named as in the protocol's table `Request`, in camel case. */
export type RequestFields<V extends Verb = Verb> = Omit<wire.RequestInit, "verb" | "spec" | "tasks"> & {
  tasks?: readonly TaskIdLike[];
  spec?: SpecTypes<V>[1];
};

/** A reply as it is decoded, with every field. @internal */
export type FullReply<V extends Verb> = Omit<wire.Reply, "specs"> & { specs: SpecTypes<V>[0][] };

/**
 * The protocol's table `Reply`, with decoded specs. Its 64-bit numbers are `bigint`, except for those in milliseconds. Fields that are
 * newer than 0.6.0 are optional in the type, but `Client.request` sets them all.
 */
export type Reply<V extends Verb = Verb> = Omit<ReplyFields, "tasks" | "queues" | "specs"> & {
  tasks: TaskInfo[];
  queues: QueueInfo[];
  specs: SpecTypes<V>[0][];
};

const FIELDS = Object.keys(wire.decode(wire.Request, wire.encode(wire.Request, {}))).filter((field) => field !== "verb");
const SETTINGS = Object.keys(wire.decode(wire.QueueSettings, wire.encode(wire.QueueSettings, {}))) as (keyof wire.QueueSettings)[];
// A broker without the feature Flow would ignore these.
const FLOW_SETTINGS = SETTINGS.slice(SETTINGS.indexOf("concurrency"));
const FLOW_FIELDS = ["newestFirst", "header", "worker", "flowKey", "target", "hasPayload"] as const;
const FAIR_BY_KEY = 2;
// `request` joins their pages.
const PAGED: readonly Verb[] = [
  // begin generated: paged verbs, by tools/generate.py
  "TaskList", "QueueList", "DlqList", "WorkerList", "WorkerBlocked", "TaskJournal", "TaskTree", "TypeList", "TopicList", "ScheduleList",
  "GroupList", "GroupMembers", "RedriveList", "PrincipalList", "TokenList", "RuleList", "IdentityList", "VnetList", "BlobList",
  // end generated
];
const PAGE = 500;
const REQUEST_MAX = 1 << 20;

function flowFeatureIn(verb: Verb, fields: RequestFields): string {
  const { settings = {}, spec } = fields, head = spec && "head" in spec && spec.head;
  if (verb === "TaskRetry" && fields.state) return "running a task early";
  if (settings.fair === FAIR_BY_KEY) return "fairness by key";
  return FLOW_SETTINGS.find((name) => (settings[name] ?? -1) !== -1) ?? FLOW_FIELDS.find((name) => fields[name]) ??
    (head ? flowOptionIn(wire.decode(wire.TaskHead, head)) : "");
}

/** Sends a request. Unless `fields` has a `limit`, a list comes with all its pages. @internal */
export async function request<V extends Verb>(
  link: Link, verb: V, fields: RequestFields<V>, options: WaitOptions,
): Promise<FullReply<V>> {
  if (!Object.hasOwn(wire.Verb, verb)) throw invalid(`unknown verb "${verb}": expected a name such as QueueShow`);
  checkOptions(verb, options, ["timeout", "signal"]);
  checkOptions(verb, fields, FIELDS);
  checkOptions(`the settings of ${verb}`, fields.settings ?? {}, SETTINGS);
  const table = Object.entries(SPECS).find(([prefix]) => verb.startsWith(prefix))![1] as wire.Table<object, unknown>;
  const spec = fields.spec && encoded(verb, table, fields.spec, REQUEST_MAX);
  if (spec) checkOptions(`the spec of ${verb}`, fields.spec!, Object.keys(wire.decode(table, spec)));
  const init = { ...fields, verb: wire.Verb[verb], spec, tasks: fields.tasks?.map(taskId) };
  encoded(verb, wire.Request, init, REQUEST_MAX);
  if ((fields.settings?.scratch ?? 0) > 0) {
    await link.ready(options);
    if (!link.hasScratch) throw tooOld("a scratch queue", "0.6.0");
  }
  const feature = flowFeatureIn(verb, fields as RequestFields);
  if (feature) {
    await link.ready(options);
    if (!link.hasFlow) throw tooOld(feature);
  }
  if (fields.fromStep) {
    await link.ready(options);
    if (!link.hasSteps2) throw tooOld("a retry from a step", "0.5.0");
  }
  if (fields.passStep) {
    await link.ready(options);
    if (!link.hasSteps4) throw tooOld("a retry that passes a step", "0.7.0");
  }

  const reply = await link.request(init, options);
  while (reply.next && fields.limit === undefined && PAGED.includes(verb)) {
    const page = await link.request({ ...init, cursor: reply.next, limit: PAGE }, options);
    if (page.next === reply.next) throw errorOf(ErrorCode.Malformed, `the broker repeats a page of ${verb}`);
    reply.next = page.next;
    for (const rows of ["tasks", "queues", "workers", "stats", "topics", "specs"] as const) {
      for (const row of page[rows]) (reply[rows] as unknown[]).push(row);
    }
  }
  return { ...reply, specs: reply.specs.map(({ bytes }) => wire.decode(table, bytes)) };
}

/** Returns the only row of a reply. @internal */
export function only<Row>(rows: Row[]): Row {
  if (!rows[0]) throw errorOf(ErrorCode.Malformed, "the broker's reply is empty");
  return rows[0];
}

/** Returns whether the request succeeded, or false if it failed with this code. @internal */
export async function unless(code: HillockError["code"], pending: Promise<unknown>): Promise<boolean> {
  try {
    await pending;
    return true;
  } catch (error) {
    if (error instanceof HillockError && error.code === code) return false;
    throw error;
  }
}
