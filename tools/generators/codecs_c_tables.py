"""Where the plain structs of wire/msg differ from the tables of hillock.fbs. codecs_c.py generates the C codec from both.

Most tables and fields need no entry here:

- The struct of the message BlobPut is `struct msg_blob_put`, and that of the table TaskInfo is `struct task_info`.
- A field is stored in the member of the same name. A string or a vector of bytes is a `struct span`, and an enum is an integer.
- An empty string or vector is left out of the table, unless the schema requires it."""

from dataclasses import dataclass, field


@dataclass(frozen=True)
class Member:
    """A scalar, a string or a vector of bytes whose member has another name."""

    name: str


@dataclass(frozen=True)
class Nested:
    """A span that holds a FlatBuffer. Its receiver reads it in place, so it is aligned to 8 bytes."""


@dataclass(frozen=True)
class Unaligned:
    """A vector of integers as a span of bytes, in a table that may lie at any alignment."""


@dataclass(frozen=True)
class Borrowed:
    """A vector of integers or structs that is read in place. Without `count`, the member is a `struct u32s` or `struct u64s`."""

    count: str = ""
    keep_empty: bool = False  # an empty vector is written, as the released encoders do
    present: str = ""  # a bool member that distinguishes an empty vector from an absent one


@dataclass(frozen=True)
class Array:
    """A vector that is copied into an array. The reader drops the items that do not fit, so a caller that refuses them checks the size."""

    count: str = ""  # empty if the array is always full
    keep_empty: bool = False
    capacity: str = ""  # only if the member is a pointer
    read_by_caller: bool = False  # the items need memory outside the struct


@dataclass(frozen=True)
class Lazy:
    """A vector of tables that is written from the caller's array. The reader only counts its items, and an accessor reads each one."""

    count: str
    accessor: str = ""  # reads item i of the message {message} into {item}. Without it, only the counts are compared


@dataclass(frozen=True)
class Code:
    """The code for one field. Each part may have several lines."""

    read: str  # statements that fill `out` from `table`
    write: str  # the field's value, or an expression that builds it from `in` with the builder `b`
    equal: str  # a condition on the structs `a` and `b`
    write_items: str = ""  # statements that build the items of a vector. They precede `write`
    equal_items: str = ""  # a loop that compares the items into `same`. It runs only if all conditions hold
    check: str = ""  # statements that end the reader and may return an error


Form = Member | Nested | Unaligned | Borrowed | Array | Lazy | Code


@dataclass(frozen=True)
class Table:
    struct: str = ""
    forms: dict[str, Form] = field(default_factory=dict)
    # The order in which strings, vectors and tables are built decides the bytes. These come first, and the others follow in the order
    # of the schema, so a new field never needs an entry. NAME[] stands for the items of the vector NAME, if they are built earlier.
    first: str = ""
    requires: str = ""  # the writer's precondition on `in`
    unsent: tuple[str, ...] = ()  # the reader's assignments to members that have no field
    hot: bool = False  # only codec_hot.c writes it


# These have no generated code. AccessInfo packs several fields into bit masks, and the others are reached through CAUSES and SETTINGS.
HANDWRITTEN = ("AccessInfo", "ItemCause", "QueueSettings")
# The member of struct msg, if it is not named after the message's table.
UNION_MEMBERS = {"Await": "tasks", "Forget": "tasks"}

Forms = dict[str, Form]
PROCESS: Forms = {"host": Member("process.host"), "pid": Member("process.pid")}
CAUSE: Forms = {"reason": Member("cause.reason"), "subject": Member("cause.subject")}
EVENT_ID: Forms = {"id_hi": Member("id.hi"), "id_lo": Member("id.lo")}
ITEMS: Forms = {"items": Borrowed("count")}
HELD: Forms = {"held": Borrowed("held_count", present="has_held")}
HEAD_AND_SIZES: Forms = {"head": Nested(), "sizes": Borrowed()}
CAUSES: Forms = {"causes": Code(
    "out->causes = causes_in(table->causes());", "codec_causes_put(b, &in->causes)", "causes_equal(&a->causes, &b->causes, a->count)")}
SETTINGS: Forms = {"settings": Code(
    "out->settings = settings_of(table->settings());", "put_settings(b, &in->settings)",
    "memcmp(&a->settings, &b->settings, sizeof a->settings) == 0")}
# codec_entry_read reads an entry, because the entry's lists of names go into an array that all entries of a message share.
ENTRY: Forms = {"entry": Code("", "write_entry(b, &in->entry)", "entry_equal(&a->entry, &b->entry)")}

ITEMS_FIT = "in->count <= LIMIT_FRAME_ITEMS"
TASKS_FIT = "in->tasks.count <= LIMIT_FRAME_ITEMS"
HAS_PAYLOADS = "in->sizes.count >= 1 && in->sizes.count <= LIMIT_FRAME_ITEMS && in->head.len > 0"

TABLES = {
    # Sessions
    "Hello": Table(forms={"versions": Array("version_count"), "session": Array(), **PROCESS}, requires="in->version_count >= 1"),
    "Error": Table(forms=CAUSE),
    "Goodbye": Table(forms=HELD),

    # Tasks
    "Header": Table("task_header"),
    "Reference": Table("payload_reference"),
    "TaskHead": Table(forms={"headers": Array("header_count"), "after": Unaligned(), "after_back": Unaligned()}, first="headers",
                      unsent=("vnet = none()", "principal = none()", "scope = 0")),
    # A decoded SUBMIT is only used once submit_check has verified its checksum.
    "Submit": Table(forms=HEAD_AND_SIZES, unsent=("crc_known = true",), hot=True),
    "Confirms": Table(forms={"runs": Borrowed("run_count"), **CAUSE}),
    "Await": Table("msg_tasks", {"tasks": Borrowed(), "from_yield": Borrowed()}, requires=TASKS_FIT),
    "Forget": Table("msg_tasks", {"tasks": Borrowed()}, requires=TASKS_FIT, unsent=("want_updates = false", "from_yield = { nullptr, 0 }")),
    "Results": Table(forms={**ITEMS, "kinds": Borrowed("kind_count"), "gone": Borrowed("gone_count"), **CAUSES}),
    "Updates": Table(forms=ITEMS, hot=True),

    # Workers
    "Entry": Table("wire_entry", {"vnets": Array("vnet_count", capacity="LIMIT_ENTRY_TEXTS", read_by_caller=True),
                                  "hot": Array("hot_count", capacity="LIMIT_ENTRY_TEXTS", read_by_caller=True)}),
    "Serve": Table(forms={"entries": Array("count", read_by_caller=True), **HELD}, requires="in->held_count <= LIMIT_SERVE_HELD"),
    "Credit": Table(forms=ITEMS, hot=True),
    # If a decoded DELIVER is encoded again, its checksum is computed again.
    "Deliver": Table(forms={**ITEMS, "yields": Borrowed("yield_count")}, unsent=("crc_known = false",), hot=True),
    "Report": Table(forms={**ITEMS, **CAUSES}),
    "Reported": Table(forms=ITEMS, hot=True),
    "Signals": Table(forms=ITEMS, first="text", requires=ITEMS_FIT),

    # Events
    "EventHead": Table(forms={"headers": Array("header_count")}, first="headers"),
    "Publish": Table(forms={**EVENT_ID, **HEAD_AND_SIZES}, requires=HAS_PAYLOADS),
    "Published": Table(forms={**ITEMS, **CAUSE}, first="text", requires=ITEMS_FIT),
    "Events": Table(forms={**EVENT_ID, **HEAD_AND_SIZES},
                    requires="in->sizes.count <= LIMIT_FRAME_ITEMS && (in->sizes.count == 0 || in->head.len > 0)"),
    "EventCredit": Table("msg_credit", ITEMS, requires=ITEMS_FIT),

    # Administration
    "Request": Table(forms={"tasks": Borrowed(), "spec": Nested(), **SETTINGS}, requires=TASKS_FIT),
    "Reply": Table(
        forms={"tasks": Lazy("task_count", "msg_reply_task({message}, i, &{item})"),
               "queues": Lazy("queue_count", "msg_reply_queue({message}, i, &{item})"),
               "workers": Lazy("worker_count", "msg_reply_worker({message}, i, &{item})"),
               "stats": Lazy("stat_count", "msg_reply_stat({message}, i, &{item})"),
               "specs": Lazy("spec_count", "{item} = msg_reply_spec({message}, i)"),
               "topics": Lazy("topic_count", "msg_reply_topic({message}, i, &{item})"), **CAUSE},
        first="text tasks queues workers stats topics"),
    "AttemptInfo": Table(forms=PROCESS),
    "TaskInfo": Table(
        forms={"attempts": Array("attempt_count"), "head": Nested(),
               "error_reason": Member("cause.reason"), "error_subject": Member("cause.subject"), **PROCESS},
        first="attempts progress_text type queue reason worker result payload key group after_group head vnet host log running_steps "
              "failing_step error_reason error_subject hold_reason hold_text unreached_step"),
    "QueueInfo": Table(forms=SETTINGS),
    "WorkerInfo": Table(forms={"entries": Array("entry_count", keep_empty=True), **PROCESS}, first="entries[]"),
    "Stat": Table("stat_item"),
    "Spec": Table("span", {"bytes": Code("*out = bytes_of(table->bytes());", "put_head(b, *in)", "span_eq(*a, *b)")},
                  requires="in->len > 0"),
    "TypeInfo": Table(forms={"aliases": Array("alias_count"), "fingerprints": Array("fingerprint_count")}, first="aliases fingerprints"),
    "ScheduleInfo": Table(forms={"zone": Array("zone_count"), "head": Nested()}, first="zone head payload"),
    "BlockInfo": Table(forms=PROCESS),
    "WorkerEntry": Table("worker_entry_info", ENTRY),
    "WorkerLease": Table("worker_lease_info"),
    "WorkerShow": Table(forms={"entries": Lazy("entry_count"), "leases": Lazy("lease_count"), **PROCESS}, first="entries leases",
                        requires="1 + 2 * uint64_t{ in->entry_count } + in->lease_count <= LIMIT_FB_TABLES"),

    # The directory and calls
    "Change": Table("wire_change", ENTRY),
    "Changes": Table(forms={"items": Array("count", keep_empty=True, read_by_caller=True)}),
    "Call": Table(forms=HEAD_AND_SIZES, requires=HAS_PAYLOADS),
    "Invoke": Table(forms={"head": Nested(), **ITEMS}, requires=f"in->count >= 1 && {ITEMS_FIT} && in->head.len > 0"),
    "Answer": Table(forms={**ITEMS, **CAUSES}, requires=ITEMS_FIT),
    "CallCancel": Table(forms={"calls": Borrowed()}, requires="in->calls.count <= LIMIT_FRAME_ITEMS"),
    "Binding": Table(forms={"legs": Borrowed("leg_count", keep_empty=True)}, first="text", requires="in->leg_count <= LIMIT_BINDING_LEGS"),

    # Blobs
    "BlobState": Table(forms=CAUSE),
    "BlobInfo": Table(forms={"pins": Array("pin_count")}, first="pins"),
}
