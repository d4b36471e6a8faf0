// Compiles only while a `Reply` with just the fields of release 0.6.0 is valid. A program may build one itself, as in a test.
import type { Reply } from "../../src/index.js";
import type * as wire from "../../src/wire/index.js";

type OldTaskInfo = Pick<wire.TaskInfo, "task" | "state" | "type" | "queue" | "priority" | "submittedMs" | "readyMs" | "expiresMs" |
  "settledMs" | "acquired" | "failed" | "maxAttempts" | "size" | "code" | "appCode" | "reason" | "worker" | "result" | "payload" | "key" |
  "parent" | "root" | "phase" | "progress" | "progressText" | "yields" | "attempts" | "waits" | "waitsFor" | "group" | "afterGroup" |
  "payloadKind" | "resultKind" | "resultSize" | "gone" | "principal" | "leasedMs" | "startedMs" | "head" | "replacedBy" | "erased" |
  "archived" | "vnet" | "host" | "pid" | "log" | "runningSteps" | "failingStep" | "errorReason" | "errorSubject" | "hasSteps" | "unread" |
  "compensation" | "holdReason" | "holdText" | "unreachedStep">;
type OldQueueInfo = Pick<wire.QueueInfo, "name" | "paused" | "settings" | "ready" | "leased" | "scheduled" | "dead" | "submittedTotal" |
  "doneTotal" | "failedTotal" | "expiredTotal" | "cancelledTotal" | "deadTotal" | "workers" | "blocked" | "weights" | "oldestReadyMs">;
type OldMemberInfo = Pick<wire.MemberInfo, "name" | "role" | "state" | "url" | "address" | "release" | "lag" | "diskFree" | "clockMs" |
  "detail" | "certificateExpiresMs" | "mayStop" | "difference">;
type OldEntry = Pick<wire.Entry, "id" | "service" | "byQueue" | "credit" | "params" | "vnets" | "capacity" | "cost" | "hot" | "pool" |
  "next" | "batch" | "leaving" | "types" | "stuck" | "awaitsStart" | "automaticPrefetch">;
type OldWorkerEntry = Pick<wire.WorkerEntry, "calls" | "tasks"> & { entry: OldEntry | undefined };
type OldWorkerShow = Pick<wire.WorkerShow, "name" | "address" | "identity" | "release" | "vnet" | "session" | "connectedMs" | "away" |
  "draining" | "blocked" | "entriesTotal" | "leases" | "leased" | "calls" | "callsMade" | "deliveredTotal" | "completedTotal" |
  "failedTotal" | "returnedTotal" | "callsTotal" | "stuck" | "host" | "pid"> & { entries: OldWorkerEntry[] };
type OldReply<Spec> = Pick<wire.Reply, "code" | "text" | "count" | "next" | "workers" | "stats" | "topics" | "retryAfterMs" | "asked" |
  "historyFromMs" | "cutOff" | "reason" | "subject"> & { tasks: OldTaskInfo[]; queues: OldQueueInfo[]; specs: Spec[] };

export const ofCluster = (reply: OldReply<OldMemberInfo>): Reply<"ClusterShow"> => reply;
export const ofWorker = (reply: OldReply<OldWorkerShow>): Reply<"WorkerShow"> => reply;
export const ofAnyVerb = (reply: OldReply<never>): Reply => reply;
