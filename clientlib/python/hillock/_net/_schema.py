"""The wire schema. Written by tools/generate.py from wire/schema/hillock.fbs."""

SCHEMA = """
enum FrameKind : ushort { Hello = 1, Welcome = 2, Error = 3, Ping = 4, Pong = 5, Goodbye = 6, Move = 7, Submit = 16,
  Confirms = 17, Await = 18, Forget = 19, Results = 20, Updates = 21, Serve = 32, Credit = 33, Deliver = 34, Report = 35,
  Reported = 36, Signals = 37, Request = 48, Reply = 49, Watch = 64, Unwatch = 65, Changes = 66, Subscribe = 80,
  Subscribed = 81, Unsubscribe = 82, Publish = 83, Published = 84, Events = 85, EventCredit = 86, Interest = 87, Call = 96,
  Answer = 97, Invoke = 98, CallCancel = 99, Bind = 100, Binding = 101, Unbind = 102, CallCredit = 103, BlobPut = 112,
  BlobState = 113, BlobChunk = 114, BlobEnd = 115, BlobGet = 116, BlobData = 117, BlobMore = 118 }
enum ErrorCode : ushort { Ok = 0, Again = 1, Malformed = 10, TooBig = 11, UnknownKind = 12, Version = 13, NotReady = 14,
  InvalidInput = 15, IntegrityMismatch = 16, Timeout = 17, NotFound = 30, Exists = 31, QueueFull = 32, DiskFull = 33,
  ResourceExhausted = 34, StaleLease = 35, LateResult = 36, WrongState = 37, StaleSubmit = 38, DuplicateSession = 39,
  Permission = 40, Unavailable = 41, Cancelled = 42, Unsupported = 43, NotDelivered = 44, DoesNotUnderstand = 45,
  SchemaMismatch = 46, Ambiguous = 47, Incompatible = 48, Blocked = 49, Displaced = 50, Spill = 51, Transient = 60,
  Permanent = 61, Dependency = 62, Security = 63, Internal = 64, Expired = 65, Lost = 66, Io = 80, Damaged = 81, Foreign = 82,
  Locked = 83, Network = 90, Closed = 91, Memory = 92 }
enum ReportFlag : ubyte { Delay = 1, Blob = 2, Reference = 4, PauseKey = 8, LateAck = 16, Await = 32, Suspend = 64 }
enum Feature : ulong { LaterValues = 1, Keeps = 2, Served = 4, CallCredit = 8, ThisNode = 16, Peer = 32, Flow = 512,
  StartFirst = 1024, Moves = 2048, Drained = 4096, Records = 8192, Steps = 16384, Keys = 32768, Reasons = 65536,
  Steps2 = 131072, Renew = 262144, Facts = 524288, Scratch = 1048576, Isolation = 4194304, Steps3 = 16777216,
  Repairs = 33554432, Steps4 = 134217728, Crc32 = 1073741824 }
table Hello { versions:[ushort]; features:ulong; session:[ubyte]; client:string; token:string; resume:bool;
  vnet:string; identity:string; force:bool; release:string; peer:string; url:string; host:string; pid:uint;
  principal:string; series:uint; }
table Welcome { version:ushort; features:ulong; node:string; epoch:uint; resumed:bool; heartbeat_ms:uint;
  grace_ms:uint; payload_max:uint; frame_payload_max:uint; window_max:uint; broker:string; address:ulong;
  blob_above:uint; blob_max:ulong; blob_chunk:uint; store:ulong; nodes:string; principal:string; open:bool;
  copy:ulong; lifetime_ms:ulong; person:string; principals:string; task_blob_above:uint; blob_crc32:bool; }
table Error { code:ushort; text:string; kind:ushort; fatal:bool; retry_after_ms:uint; item:uint; nodes:string;
  store:ulong; reason:string; subject:string; }
table Ping { echo:ulong; }
table Goodbye { code:ushort; text:string; retry_after_ms:uint; nodes:string; held:[TaskRef]; stay:bool;
  refused:bool; }
enum MoveStage : ubyte { None = 0, Calls, Everything }
table Move { stage:MoveStage; }
table Header { name:string; value:string; }
enum PayloadKind : ubyte { Inline = 0, Blob = 1, Reference = 2 }
table Reference { scheme:string; key:string; size:ulong; etag:string; fingerprint:ulong; type:string; }
enum Redelivery : ubyte { Default = 0, Never = 1, Safe = 2 }
enum OnFailure : ubyte { Cancel = 0, Run = 1 }
enum Dedup : ubyte { None = 0, Unique, Debounce, Latest, LatestCancel }
table TaskHead { type:string; fingerprint:ulong; queue:string; priority:ubyte = 4; delay_ms:ulong;
  expires_ms:ulong; execution_ms:ulong; max_attempts:ushort; key:string; retention_ms:ulong; want_result:bool;
  trace:string; correlation:string; headers:[Header]; redelivery:Redelivery; want_updates:bool; parent:ulong;
  heartbeat_ms:ulong; close_ms:ulong; requirements:string; order_key:string; hot:string; sticky:string;
  after:[ulong]; after_back:[uint]; on_failure:OnFailure; group:string; after_group:string; group_size:ulong;
  payload:PayloadKind; fail_fast:bool; flow_key:string; cost:uint; dedup:Dedup; dedup_key:string;
  debounce_max_ms:ulong; parent_proof:ulong; inherited_parent:ulong; replaces:ulong; subject_task:ulong;
  subject_type:string; subject_queue:string; key_window_ms:ulong; sender_retries:bool; topic:string;
  message:[ubyte]; compensation:bool; }
enum Confirm : ubyte { Durable = 0, Accepted = 1, None = 2 }
table Submit { producer:ulong; first_seq:ulong; resolved_below:ulong; confirm:Confirm; head:[ubyte];
  sizes:[uint]; crc:uint; keys:[ubyte]; flow_keys:[ubyte]; }
struct ConfirmRun { first_seq:ulong; first_task:ulong; count:uint; code:ushort; level:Confirm; duplicate:bool;
  }
table Confirms { producer:ulong; runs:[ConfirmRun]; text:string; retry_after_ms:uint; payload_differs:bool;
  reason:string; subject:string; }
table Await { tasks:[ulong]; want_updates:bool; from_yield:[uint]; }
table Forget { tasks:[ulong]; }
enum TaskState : ubyte { Unknown = 0, Scheduled, Ready, Leased, Started, Done, Failed, Cancelled, Expired, Lost,
  Dead }
struct ResultItem { task:ulong; size:uint; app_code:uint; code:ushort; state:TaskState; failed:ubyte;
  yields:uint; }
table Results { items:[ResultItem]; crc:uint; kinds:[ubyte]; gone:[ubyte]; causes:[ItemCause]; }
enum UpdateKind : ubyte { None = 0, Progress, Log, Yield, State }
enum Phase : ubyte { None = 0, Started, Cancelling, Interrupting, Pausing, Paused, Resuming, Stepping, Retry }
struct UpdateItem { task:ulong; number:uint; size:uint; kind:UpdateKind; level:ubyte; code:ushort;
  payload:PayloadKind; }
table Updates { items:[UpdateItem]; crc:uint; }
table ItemCause { item:uint; reason:string; subject:string; }
table Entry { id:uint; service:string; by_queue:bool; credit:uint; params:string; vnets:[string];
  capacity:uint; cost:uint; hot:[string]; pool:ulong; next:ulong; batch:uint; leaving:bool; types:string;
  stuck:bool; awaits_start:bool; automatic_prefetch:uint; code_version:uint; tasks_only:bool; }
table Serve { entries:[Entry]; held:[TaskRef]; complete:bool; partial:bool; }
struct CreditItem { entry:uint; credit:uint; }
table Credit { items:[CreditItem]; }
struct TaskRef { task:ulong; attempt:uint; epoch:uint; }
struct DeliverItem { task:ulong; attempt:uint; size:uint; }
table Deliver { entry:uint; epoch:uint; lease_ms:uint; head:[ubyte]; queue:string; items:[DeliverItem];
  crc:uint; yields:[uint]; once:bool; principal:string; start_first:bool; expires_ms:uint; await_start:bool;
  flow_keys:[ubyte]; last_attempt:bool; start_alone:bool; }
enum ReportVerb : ubyte { None = 0, Start, Complete, Fail, Release, Reject, Extend, Cancelled, Progress, Log,
  Yield, Paused, Resumed }
struct ReportItem { ref:TaskRef; size:uint; app_code:uint; delay_ms:uint; verb:ReportVerb; flags:ubyte;
  class:ushort; }
table Report { items:[ReportItem]; crc:uint; causes:[ItemCause]; }
struct ReportedItem { ref:TaskRef; code:ushort; verb:ReportVerb; state:TaskState; number:uint; }
table Reported { items:[ReportedItem]; text:string; retry_after_ms:uint; }
enum Signal : ubyte { None = 0, Cancel, LeaseLost, DeadlineSoon, Drain, Interrupt, Pause, Resume, Step, Stop,
  Postponed }
struct SignalItem { ref:TaskRef; signal:Signal; code:ushort; left_ms:uint; }
table Signals { items:[SignalItem]; text:string; }
enum StepKind : ubyte { None = 0, Run, Sleep, Receive, Child, Wait, Race, Close, Continue, Message = 16, ChildEnd,
  Cancel, Redrive, ChildRetry, Reset }
enum StepFlag : ubyte { Uncancellable = 32, Forced = 64, Compensation = 128 }
enum StepWait : ushort { Unknown = 0, AllSucceeded = 65535 }
struct StepEntry { time_ms:ulong; ref:ulong; size:uint; duration_ms:uint; attempt:ushort; code:ushort;
  kind:StepKind; state:TaskState; payload:PayloadKind; name_size:ubyte; }
struct StepSuspend { delay_ms:ulong; arrivals:uint; children:uint; }
table EventHead { type:string; key:string; fingerprint:ulong; trace:string; correlation:string;
  headers:[Header]; payload:PayloadKind; }
enum Overflow : ubyte { Block = 0, DropOldest, DropNewest, Reject }
table Subscribe { subscription:uint; pattern:string; descendants:bool; overflow:Overflow; credit:uint;
  unlimited:bool; queue_max:uint; queue_bytes:uint; retained:bool; fingerprint:ulong; }
table Subscribed { subscription:uint; code:ushort; text:string; resumed:bool; ended:bool; matched:ulong;
  delivered:ulong; dropped:ulong; }
table Unsubscribe { subscription:uint; }
table Publish { number:ulong; id_hi:ulong; id_lo:ulong; origin:ulong; retain:bool; confirm:bool;
  elsewhere:bool; interest:bool; head:[ubyte]; sizes:[uint]; crc:uint; confined:bool; }
enum PublishStatus : ubyte { Accepted = 0, NoSubscriber, Duplicate, Refused }
struct PublishedItem { number:ulong; receivers:uint; rejected:uint; code:ushort; status:PublishStatus; }
table Published { items:[PublishedItem]; text:string; retry_after_ms:uint; reason:string; subject:string; }
table Events { head:[ubyte]; id_hi:ulong; id_lo:ulong; origin:ulong; retained:bool; sizes:[uint]; crc:uint;
  matched:ulong; delivered:ulong; dropped:ulong; }
table EventCredit { items:[CreditItem]; }
table Interest { type:string; wanted:bool; query:bool; ttl_ms:uint; number:ulong; }
enum Verb : ushort { None = 0, TaskShow = 1, TaskList = 2, TaskCancel = 3, TaskRetry = 4, TaskPeek = 5, QueueList = 6,
  QueueShow = 7, QueueCreate = 8, QueueSet = 9, QueuePurge = 10, QueuePause = 11, QueueResume = 12, QueuePeek = 13,
  QueueRemove = 14, DlqList = 15, DlqRedrive = 16, DlqPurge = 17, Stats = 18, WorkerList = 19, Checkpoint = 20,
  WorkerDrain = 30, WorkerKick = 31, WorkerShow = 32, WorkerStop = 33, WorkerBlock = 34, WorkerUnblock = 35,
  WorkerBlocked = 36, EntryRemove = 37, TaskSend = 39, TaskWhy = 40, TaskFind = 41, TaskUnique = 42, TaskJournal = 43,
  TaskRecord = 44, TaskInterrupt = 45, TaskPause = 46, TaskResume = 47, TaskStep = 48, TaskTree = 49, TaskMove = 50,
  TaskRerun = 51, TaskErase = 52, DlqRemove = 53, Compact = 54, TypeRegister = 55, TypeList = 56, TypeShow = 57,
  TypeCheck = 58, TypeDiff = 59, TypeRemove = 60, QueueBind = 65, QueueUnbind = 66, TopicList = 67, SubscriptionAdd = 68,
  SubscriptionRemove = 69, ScheduleAdd = 75, ScheduleList = 76, ScheduleShow = 77, ScheduleRemove = 78,
  SchedulePause = 79, ScheduleResume = 80, ScheduleRun = 81, ScheduleSet = 82, GroupList = 85, GroupShow = 86,
  GroupMembers = 87, GroupCancel = 88, RedriveStart = 90, RedriveList = 91, RedriveStop = 92, NodeReload = 110,
  ClusterShow = 111, ClusterAdd = 112, ClusterRemove = 113, ClusterTransfer = 114, ClusterCordon = 115,
  ClusterUncordon = 116, PrincipalAdd = 130, PrincipalSet = 131, PrincipalRemove = 132, PrincipalList = 133,
  TokenAdd = 134, TokenRotate = 135, TokenRemove = 136, TokenList = 137, RuleAdd = 138, RuleRemove = 139, RuleList = 140,
  AccessTest = 141, AccessToken = 142, IdentityList = 143, IdentityFree = 144, CertificateToken = 145, SessionRenew = 146,
  QueueWeigh = 150, QueueLimit = 151, QueueLimits = 152, QueueDemand = 153, QueueActivity = 154, VnetList = 155,
  VnetShow = 156, QueuePauseKey = 157, QueueResumeKey = 158, KeyWindow = 159, BlobList = 160, BlobShow = 161, BlobPin = 162,
  BlobUnpin = 163, BlobRemove = 164, BlobCollect = 165, BlobScrub = 166, Fence = 167, VnetMoves = 170, VnetMove = 171,
  QueueClose = 180, QueueOpen = 181, TaskRetryDependents = 182 }
table QueueSettings { length_max:long = -1; max_attempts:int = -1; lease_ms:long = -1; backoff_min_ms:long = -1;
  backoff_max_ms:long = -1; expires_ms:long = -1; retention_ms:long = -1; selection:int = -1; fair:int = -1;
  redelivery:int = -1; heartbeat_ms:long = -1; renew:int = -1; inline_max:long = -1; concurrency:int = -1;
  key_concurrency:int = -1; rate:int = -1; rate_period_ms:int = -1; rate_burst:int = -1; key_rate:int = -1;
  key_rate_period_ms:int = -1; key_rate_burst:int = -1; dedup_window_ms:long = -1; history_ms:long = -1;
  failure_history_ms:long = -1; history_payload:int = -1; scratch:int = -1; }
table Request { verb:Verb; name:string; tasks:[ulong]; state:TaskState; cursor:ulong; limit:uint = 100;
  rate:uint; settings:QueueSettings; text:string; type:string; code:ushort; tree:bool; spec:[ubyte];
  session:ulong; key:string; group:string; from_ms:ulong; to_ms:ulong; newest_first:bool; header:string;
  worker:string; flow_key:string; target:string; payload:[ubyte]; has_payload:bool; unmatchable:bool;
  attempt:uint; epoch:uint; partial:bool; last_attempt:bool; payload_kind:PayloadKind; message_key:string;
  submitter:string; for_display:bool; asks_for_steps:bool; running:string; from_step:string; token:string;
  unreached:string; force:bool; held:bool; unique_key:string; skips_scratch:bool; code_version:uint;
  orderly:bool; pass_step:string; }
enum Compensation : ubyte { None = 0, Unfinished, Done, Failed }
table AttemptInfo { attempt:uint; time_ms:ulong; code:ushort; app_code:uint; worker:string; text:string;
  host:string; pid:uint; }
table TaskInfo { task:ulong; state:TaskState; type:string; queue:string; priority:ubyte; submitted_ms:ulong;
  ready_ms:ulong; expires_ms:ulong; settled_ms:ulong; acquired:uint; failed:uint; max_attempts:uint;
  size:uint; code:ushort; app_code:uint; reason:string; worker:string; result:[ubyte]; payload:[ubyte];
  key:string; parent:ulong; root:ulong; phase:Phase; progress:uint; progress_text:string; yields:uint;
  attempts:[AttemptInfo]; waits:uint; waits_for:ulong; group:string; after_group:string;
  payload_kind:PayloadKind; result_kind:PayloadKind; result_size:uint; gone:bool; principal:string;
  leased_ms:ulong; started_ms:ulong; head:[ubyte]; replaced_by:ulong; erased:bool; archived:bool; vnet:string;
  host:string; pid:uint; log:string; running_steps:string; failing_step:string; error_reason:string;
  error_subject:string; has_steps:bool; unread:uint; compensation:Compensation; hold_reason:string;
  hold_text:string; unreached_step:string; blob_size:ulong; }
table QueueInfo { name:string; paused:bool; settings:QueueSettings; ready:ulong; leased:ulong;
  scheduled:ulong; dead:ulong; submitted_total:ulong; done_total:ulong; failed_total:ulong;
  expired_total:ulong; cancelled_total:ulong; dead_total:ulong; workers:uint; blocked:ulong; weights:string;
  oldest_ready_ms:ulong; payload_bytes:ulong; has_payload_bytes:bool; closed:bool; }
table WorkerInfo { name:string; address:string; entries:[string]; credit:ulong; leased:ulong;
  connected_ms:ulong; session:ulong; vnet:string; calls:uint; away:bool; draining:bool; stuck:bool;
  host:string; pid:uint; blocked:bool; }
table Stat { name:string; value:double; }
enum TopicKind : ubyte { None = 0, Tasks, Events }
table TopicInfo { kind:TopicKind; queue:string; pattern:string; vnet:string; owner:string; suspended:string; }
table TypeInfo { name:string; root:string; parent:string; policy:ubyte = 255; aliases:[string]; schema:[ubyte];
  fingerprints:[ulong]; registered_ms:ulong; changed_ms:ulong; payload:[ubyte]; answers:ubyte; }
struct ZoneChange { from_s:long; offset_s:long; }
table ScheduleInfo { name:string; cron:string; every_ms:ulong; at_ms:ulong; zone_name:string;
  zone:[ZoneChange]; overlap:ubyte; misfire:ubyte; head:[ubyte]; payload:[ubyte]; paused:bool;
  created_ms:ulong; next_ms:ulong; last_ms:ulong; last_task:ulong; fired_total:ulong; skipped_total:ulong;
  last_code:ushort; principal:string; suspended:string; principal_created_ms:ulong; }
table RedriveInfo { number:ulong; queue:string; type:string; code:ushort; rate:uint; limit:ulong; done:ulong;
  started_ms:ulong; ended_ms:ulong; state:ubyte; owner:string; suspended:string; }
table GroupInfo { name:string; members:ulong; size:ulong; open:ulong; done:ulong; failed:ulong;
  cancelled:ulong; expired:ulong; lost:ulong; dead:ulong; callback:ulong; bad:ulong; ended_ms:ulong;
  cancelled_whole:bool; }
struct AccessLimit { value:ulong; key:uint; }
table AccessInfo { name:string; certificates:[string]; vnets:[string]; uids:[uint]; set:uint; disabled:bool;
  deny:bool; verbs:uint; target:string; vnet:string; token:ulong; created_ms:ulong; expires_ms:ulong;
  lifetime_ms:ulong; overlap_ms:ulong; with_token:bool; admin:bool; secret:string; hash:[ubyte]; salt:[ubyte];
  limits:[AccessLimit]; used:[AccessLimit]; use:bool; monitor:bool; claims:[string]; person:string; }
table Spec { bytes:[ubyte]; }
table WhyReason { kind:ubyte; worker:string; entry:uint; predicate:string; value:string; task:ulong;
  at_ms:ulong; text:string; code:ushort; }
table FlowLimit { pattern:string; concurrency:int = -1; rate:int = -1; rate_period_ms:int = -1; rate_burst:int = -1;
  weight:int = -1; is_key:bool; held:ubyte; running:ulong; waiting:ulong; paused_until_ms:ulong; }
table Reply { code:ushort; text:string; count:ulong; next:ulong; tasks:[TaskInfo]; queues:[QueueInfo];
  workers:[WorkerInfo]; stats:[Stat]; specs:[Spec]; topics:[TopicInfo]; retry_after_ms:uint; asked:ulong;
  history_from_ms:ulong; cut_off:bool; reason:string; subject:string; code_version:uint;
  cut_off_for_markers:bool; hand_backs:ubyte; pass_step:string; fixed_left_ms:ulong; silence_ms:ulong;
  extend_moves_lease:bool; }
table Watch { watch:uint; service:string; where:string; once:bool; }
table Unwatch { watch:uint; }
enum ChangeKind : ubyte { None = 0, Joined, Changed, Left }
table Change { kind:ChangeKind; session:ulong; entry:Entry; client:string; away:bool; busy:uint; }
table Changes { watch:uint; begin:bool; end:bool; before:ulong; revision:ulong; items:[Change]; }
table Call { first:ulong; service:string; where:string; all:bool; session:ulong; entry:uint; binding:uint;
  deadline_ms:uint; stream:bool; head:[ubyte]; sizes:[uint]; crc:uint; wait:bool; default_deadline:bool; }
struct InvokeItem { call:ulong; size:uint; deadline_ms:uint; }
table Invoke { entry:uint; stream:bool; caller:ulong; client:string; head:[ubyte]; items:[InvokeItem];
  crc:uint; principal:string; default_deadline:bool; }
struct AnswerItem { call:ulong; session:ulong; entry:uint; size:uint; app_code:uint; code:ushort; more:ubyte;
  payload:PayloadKind; }
table Answer { items:[AnswerItem]; crc:uint; causes:[ItemCause]; }
table CallCancel { calls:[ulong]; }
table CallCredit { call:ulong; bytes:uint; }
table Bind { binding:uint; service:string; where:string; min:uint; desired:uint; waiting:uint; }
enum BindingState : ubyte { None = 0, Waiting, Active, Degraded, Ended }
struct Leg { session:ulong; entry:uint; pad:uint; }
table Binding { binding:uint; state:BindingState; legs:[Leg]; code:ushort; text:string; }
table Unbind { binding:uint; }
table BlockInfo { pattern:string; reason:string; since_ms:ulong; until_ms:ulong; for_ms:ulong; now:bool;
  vnet:string; one_worker:bool; host:string; pid:uint; id:string; }
table WorkerEntry { entry:Entry; calls:uint; tasks:uint; }
table WorkerLease { task:ulong; attempt:uint; queue:string; started:bool; }
table WorkerShow { name:string; address:string; identity:string; release:string; vnet:string; session:ulong;
  connected_ms:ulong; away:bool; draining:bool; blocked:bool; entries:[WorkerEntry]; entries_total:uint;
  leases:[WorkerLease]; leased:uint; calls:uint; calls_made:uint; delivered_total:ulong;
  completed_total:ulong; failed_total:ulong; returned_total:ulong; calls_total:ulong; stuck:bool; host:string;
  pid:uint; }
table BlobPut { upload:uint; size:ulong; digest:[ubyte]; media_type:string; number:ulong; direct:bool; }
table BlobState { upload:uint; code:ushort; text:string; number:ulong; offset:ulong; credit:ulong;
  stored:bool; digest:[ubyte]; size:ulong; url:string; retry_after_ms:uint; reason:string; subject:string; }
table BlobChunk { upload:uint; offset:ulong; size:uint; }
table BlobEnd { upload:uint; digest:[ubyte]; size:ulong; abandon:bool; crc32:uint; has_crc32:bool; }
table BlobGet { read:uint; digest:[ubyte]; offset:ulong; length:ulong; credit:ulong; direct:bool; }
table BlobData { read:uint; offset:ulong; size:uint; code:ushort; text:string; total:ulong; end:bool;
  media_type:string; url:string; place:string; crc32:uint; has_crc32:bool; }
table BlobMore { read:uint; credit:ulong; cancel:bool; damaged:bool; }
table BlobInfo { digest:[ubyte]; size:ulong; media_type:string; vnet:string; principal:string; number:ulong;
  references:uint; pins:[string]; created_ms:ulong; unreferenced_ms:ulong; damaged:bool; pin:string; }
table MemberInfo { name:string; role:string; state:string; url:string; address:string; release:string;
  lag:ulong; disk_free:ulong; clock_ms:long; detail:string; certificate_expires_ms:ulong; may_stop:byte = -1;
  difference:string; cordoned:bool; }
"""
