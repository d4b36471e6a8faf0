// The options of a task, and the head that they are encoded into.

package hillock

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

// Option is a setting of a task. Give it to Define to make it a default, or to Submit for one task. A later option overrides an
// earlier one. An invalid value makes the submission fail with ErrInvalidInput.
type Option func(*taskOptions)

type taskOptions struct {
	head    wire.TaskHead
	inherit Inherit
	timely  bool // the head depends on the current time, so it cannot be reused
	outbox  outboxSettings
	err     *Error
}

func (o *taskOptions) milliseconds(option string, d time.Duration) uint64 {
	if d < 0 {
		o.err = newError(ErrInvalidInput, "%s: the duration cannot be negative, got %s", option, d)
	}
	return toMilliseconds(d)
}

func (o *taskOptions) number(option string, n int, most uint64) uint64 {
	if n < 0 || uint64(n) > most {
		o.err = newError(ErrInvalidInput, "%s: expected 0 to %d, got %d", option, most, n)
	}
	return uint64(n)
}

// toMilliseconds rounds up, because 0 means "no limit" in most fields.
func toMilliseconds(d time.Duration) uint64 {
	return (uint64(max(d, 0)) + 999_999) / 1e6
}

// fromMilliseconds stops at about 100 years, so that the result can be added to a time.
func fromMilliseconds(ms uint64) time.Duration {
	return time.Duration(min(ms, 3e12)) * time.Millisecond
}

// WithQueue sets the queue in which the task waits. Default: the queue named like the type.
// If you give it to Define, the type's handlers also serve that queue.
func WithQueue(name string) Option { return func(o *taskOptions) { o.head.Queue = name } }

// WithPriority sets the priority, from 0 to 31. Higher goes first. Default: 4.
func WithPriority(priority int) Option {
	return func(o *taskOptions) { o.head.Priority = uint8(o.number("WithPriority", priority, 31)) }
}

// WithIdempotencyKey makes a repeated submission with this key return the first task, within the key window.
func WithIdempotencyKey(key string) Option { return func(o *taskOptions) { o.head.Key = key } }

// WithKeyWindow sets how long the broker remembers the task's idempotency key, at most 365 days. A task that has it needs such a key.
// Default: the queue's or the broker's setting.
func WithKeyWindow(d time.Duration) Option {
	return func(o *taskOptions) { o.head.KeyWindowMs = o.milliseconds("WithKeyWindow", d) }
}

// WithOrderKey makes the tasks of one queue with this key run one at a time, in the order in which you submit them.
func WithOrderKey(key string) Option { return func(o *taskOptions) { o.head.OrderKey = key } }

// WithFlowKey sets the key, such as a customer id, to which the queue applies its per-key limits and its fairness.
func WithFlowKey(key string) Option { return func(o *taskOptions) { o.head.FlowKey = key } }

// WithCost sets the units that each delivery takes from the queue's rate limits. Default: 1.
func WithCost(units int) Option {
	return func(o *taskOptions) { o.head.Cost = uint32(o.number("WithCost", units, math.MaxUint32)) }
}

func withDedup(mode wire.Dedup, key string) Option {
	return func(o *taskOptions) {
		if o.head.Dedup, o.head.DedupKey, o.head.DebounceMaxMs = mode, key, 0; key == "" {
			o.head.Dedup = wire.DedupNone
		}
	}
}

// WithUnique returns the existing task instead of a new one, while a task with this key has not ended.
// A task has at most one of WithUnique, WithDebounce, WithLatest and WithLatestCancel: the last one applies. An empty key means none.
func WithUnique(key string) Option { return withDedup(wire.DedupUnique, key) }

// WithMessage sends a message to the open task that has the key of WithUnique, or else to the new task. That is one atomic change.
// The handler takes it with Receive. If the open task has closed its inbox or was cancelled, the new one gets the message, and starts
// after that task has ended.
//
// The value is encoded like an output, and shares 16 KiB with the other options. It is no option of children, schedules or an outbox.
func WithMessage(topic string, value any) Option {
	message, err := encodeMessage(topic, value)
	if err == nil && message.kind != wire.PayloadKindInline {
		err = errors.New("the value cannot be a Blob; use Send for that")
	}
	data := bytes.Clone(message.data) // a Raw belongs to the caller

	return func(o *taskOptions) {
		if o.head.Topic, o.head.Message = topic, data; err != nil {
			o.err = newError(ErrInvalidInput, "WithMessage: %s", asError(err, ErrInvalidInput).Message)
		}
	}
}

// WithDebounce replaces a task with this key that has not started, and starts the new one after the quiet period.
// longest limits the time from the first submission to the start. With 0, it is ten times the quiet period and at least a minute.
func WithDebounce(key string, quiet, longest time.Duration) Option {
	return func(o *taskOptions) {
		withDedup(wire.DedupDebounce, key)(o)
		if o.head.DelayMs = o.milliseconds("WithDebounce", quiet); key != "" {
			o.head.DebounceMaxMs = o.milliseconds("WithDebounce", longest)
		}
	}
}

// WithLatest replaces a task with this key that has not started, and waits for one that is running.
func WithLatest(key string) Option { return withDedup(wire.DedupLatest, key) }

// WithLatestCancel is like WithLatest, and also cancels the task that is running.
func WithLatestCancel(key string) Option { return withDedup(wire.DedupLatestCancel, key) }

// WithRequire limits the task to workers whose HandlerOptions.Params satisfy a predicate, such as `gpu == "A100" && vram_gb >= 40`.
func WithRequire(predicate string) Option {
	return func(o *taskOptions) { o.head.Requirements = predicate }
}

// WithDelay keeps the task from starting for this long.
func WithDelay(d time.Duration) Option {
	return func(o *taskOptions) { o.head.DelayMs = o.milliseconds("WithDelay", d) }
}

// WithStartAt keeps the task from starting before this time, by the clock of this machine. A time in the past means no delay.
func WithStartAt(t time.Time) Option {
	return func(o *taskOptions) { o.head.DelayMs, o.timely = toMilliseconds(time.Until(t)), true }
}

// WithExpiry ends the task as expired if it has not started within this time. Default: the queue's setting.
func WithExpiry(d time.Duration) Option {
	return func(o *taskOptions) { o.head.ExpiresMs = o.milliseconds("WithExpiry", d) }
}

// WithAttemptTimeout limits the time of one attempt. Default: no limit.
// If you give it to Define, the type's handlers also apply it to tasks that have no limit of their own.
func WithAttemptTimeout(d time.Duration) Option {
	return func(o *taskOptions) { o.head.ExecutionMs = o.milliseconds("WithAttemptTimeout", d) }
}

// WithHeartbeat fails an attempt whose handler does not call Job.Progress or Job.Extend at this interval. Default: the queue's setting.
func WithHeartbeat(d time.Duration) Option {
	return func(o *taskOptions) { o.head.HeartbeatMs = o.milliseconds("WithHeartbeat", d) }
}

// WithTotalTimeout limits the time of the whole task, including waiting and retries. Default: no limit.
func WithTotalTimeout(d time.Duration) Option {
	return func(o *taskOptions) { o.head.CloseMs = o.milliseconds("WithTotalTimeout", d) }
}

// WithRetention sets how long the broker keeps the result. Default: 10 minutes. With 0, the queue's setting applies.
func WithRetention(d time.Duration) Option {
	return func(o *taskOptions) { o.head.RetentionMs = o.milliseconds("WithRetention", d) }
}

// WithMaxAttempts sets the number of failed attempts after which the task is a dead letter. Default: the queue's setting.
// If you give it to Define, the type's handlers also apply it to tasks that have no limit of their own.
func WithMaxAttempts(attempts int) Option {
	return func(o *taskOptions) {
		o.head.MaxAttempts = uint16(o.number("WithMaxAttempts", attempts, math.MaxUint16))
	}
}

// WithAtMostOnce delivers the task at most once, even if its worker dies. Default: the queue's setting.
// If you give it to Define, the type's handlers allow only one attempt of tasks from other producers.
func WithAtMostOnce() Option {
	return func(o *taskOptions) { o.head.Redelivery = wire.RedeliveryNever }
}

// WithFailFast makes the submission fail with ErrNotDelivered if no connected worker could take the task.
func WithFailFast() Option { return func(o *taskOptions) { o.head.FailFast = true } }

// WithAfter makes the task wait until these tasks have ended. If one of them does not succeed, the task is cancelled.
func WithAfter(ids ...uint64) Option {
	ids = slices.Clone(ids)
	return func(o *taskOptions) { o.head.After = ids }
}

// WithAfterFailure runs the task even if a task of WithAfter or WithAfterGroup does not succeed.
func WithAfterFailure() Option { return func(o *taskOptions) { o.head.OnFailure = wire.OnFailureRun } }

// WithGroup makes the task a member of a group.
func WithGroup(name string) Option { return func(o *taskOptions) { o.head.Group = name } }

// WithAfterGroup makes the task wait until size members of the group have ended. With 0, it waits for those submitted so far.
func WithAfterGroup(name string, size int) Option {
	return func(o *taskOptions) {
		o.head.AfterGroup, o.head.GroupSize = name, o.number("WithAfterGroup", size, math.MaxInt64)
	}
}

// WithParent makes the task a child of a task that this client is running, such as job.ID(). Unlike an inherited child, it is
// stopped with its parent by `hillock task interrupt` and `hillock task cancel --tree`.
func WithParent(id uint64) Option { return func(o *taskOptions) { o.head.Parent = id } }

// WithHot prefers workers that list this name in HandlerOptions.Hot, in a queue with `--selection hot`.
func WithHot(name string) Option { return func(o *taskOptions) { o.head.Hot = name } }

// WithSticky sends tasks with the same value to the same worker, in a queue with `--selection sticky`.
func WithSticky(value string) Option { return func(o *taskOptions) { o.head.Sticky = value } }

// WithHeader adds a header, which the handler reads with Job.Header.
func WithHeader(name, value string) Option {
	return func(o *taskOptions) {
		o.head.Headers = slices.DeleteFunc(o.head.Headers, func(h wire.Header) bool { return h.Name == name })
		o.head.Headers = append(o.head.Headers, wire.Header{Name: name, Value: value})
	}
}

// WithTrace sets the W3C traceparent that the task carries. Default: see Config.InjectTrace.
func WithTrace(traceparent string) Option { return func(o *taskOptions) { o.head.Trace = traceparent } }

// WithFingerprint sets the hash of the payload's schema. The broker checks it if the type is registered with a policy.
func WithFingerprint(hash uint64) Option { return func(o *taskOptions) { o.head.Fingerprint = hash } }

// Inherit is a set of values that a task takes from the context of its submission.
type Inherit uint8

// What a task can inherit. All but the trace need the context of a running task, as a handler gets it.
const (
	InheritTrace    Inherit = 1 << iota // the current trace, unless you use WithTrace
	InheritParent                       // the running task as its parent, which does not pass on a cancellation
	InheritFlowKey                      // the running task's flow key, unless you use WithFlowKey
	InheritPriority                     // the running task's priority, instead of that of WithPriority

	InheritNothing Inherit = 0
	InheritDefault         = InheritTrace | InheritParent | InheritFlowKey
)

// WithInherit chooses what the task inherits. Default: InheritDefault.
func WithInherit(values Inherit) Option { return func(o *taskOptions) { o.inherit = values } }

func resolveOptions(lists ...[]Option) (*taskOptions, error) {
	o := &taskOptions{head: wire.NewTaskHead(), inherit: InheritDefault}
	o.head.RetentionMs = toMilliseconds(10 * time.Minute)
	for _, list := range lists {
		for _, option := range list {
			if option != nil {
				option(o)
			}
		}
	}
	if o.err != nil {
		return nil, o.err
	}
	return o, nil
}

// flowOption names an option that a broker without the feature Flow would ignore, or returns "".
func (o *taskOptions) flowOption() string {
	switch {
	case o.head.Dedup != wire.DedupNone:
		return "WithUnique, WithDebounce and WithLatest"
	case o.head.FlowKey != "":
		return "WithFlowKey"
	case o.head.Cost != 0:
		return "WithCost"
	}
	return ""
}

const (
	traceStateHeader = "tracestate"
	headersMax       = 64
	headMax          = 16 << 10
	keyMax           = 255
)

// traceOf returns the trace that a task or call continues. It is called without Client.mu.
func traceOf(ctx context.Context, inject func(context.Context) (string, string)) (parent, state string) {
	if inject != nil {
		parent, state = inject(ctx)
	}
	if job := JobFrom(ctx); parent == "" && job != nil {
		parent, state = job.Trace()
	}
	if parent == "" || len(state) > 512 { // W3C Trace Context allows dropping a longer state
		state = ""
	}
	return parent, state
}

// inheritance is what the context of a submission offers to its tasks.
type inheritance struct {
	trace, traceState string
	job               *Job // the running task, or nil
	flow              bool // the broker has the feature Flow
}

// runningTask returns the task that new ones inherit from, or nil.
func runningTask(ctx context.Context) *Job {
	if job := JobFrom(ctx); !job.detached() && !job.IsCall() && !job.ended.Load() {
		return job
	}
	return nil
}

func (c *Client) inheritanceOf(ctx context.Context) (from inheritance, err *Error) {
	from.trace, from.traceState = traceOf(ctx, c.config.InjectTrace)
	if job := runningTask(ctx); job != nil {
		if err := c.firstWelcome(ctx); err != nil {
			return from, err
		}
		c.mu.Lock()
		from.job, from.flow = job, c.hasFlow()
		c.mu.Unlock()
	}
	return from, nil
}

// apply never adds a value that the broker would refuse.
func (from inheritance) apply(o *taskOptions) {
	h := &o.head
	if o.inherit&InheritTrace != 0 && h.Trace == "" {
		h.Trace = from.trace
		hasState := slices.ContainsFunc(h.Headers, func(h wire.Header) bool { return h.Name == traceStateHeader })
		if from.traceState != "" && !hasState && len(h.Headers) < headersMax {
			h.Headers = append(h.Headers, wire.Header{Name: traceStateHeader, Value: from.traceState})
		}
	}
	job := from.job
	if job != nil && o.inherit&InheritPriority != 0 {
		h.Priority = job.from.head.Priority
	}
	if job == nil || !from.flow {
		return
	}
	if o.inherit&InheritFlowKey != 0 {
		h.FlowKey = orDefault(h.FlowKey, job.FlowKey())
	}
	if o.inherit&InheritParent != 0 && h.Parent == 0 {
		h.InheritedParent = job.ID()
	}
	if job.ID() == h.Parent || job.ID() == h.InheritedParent {
		proof := hmac.New(sha256.New, job.client().session[:]) // lets another client of the same principal name the parent
		proof.Write(binary.LittleEndian.AppendUint64(nil, job.ID()))
		h.ParentProof = binary.LittleEndian.Uint64(proof.Sum(nil)) | 1
	}
}

// head is an encoded TaskHead. It never changes, so any number of submissions can share it.
type head struct {
	fields     wire.TaskHead
	encoded    []byte
	keyBeside  bool // encoded lacks the idempotency key, so that tasks with different keys can share a frame
	flowBeside bool // the same for the flow key
	flowOption string
	lane       lane
}

// lane identifies the tasks that must reach the broker in order. Its key is empty for a task without an order key.
type lane struct{ queue, key string }

func newHead(name string, o *taskOptions, from inheritance) (*head, error) {
	if o.head.Topic != "" && o.head.Dedup != wire.DedupUnique {
		return nil, newError(ErrInvalidInput, "WithMessage needs WithUnique, whose key names the task that gets the message")
	}

	h := &head{flowOption: o.flowOption(), lane: lane{orDefault(o.head.Queue, name), o.head.OrderKey}}
	from.apply(o)
	h.fields = o.head
	h.fields.Type = name
	// A task of a frame with keys can be accepted although an earlier one was refused, which would break the order.
	if h.keyBeside = o.head.Key != "" && len(o.head.Key) <= keyMax && o.head.OrderKey == ""; h.keyBeside {
		h.fields.Key = ""
	}
	if h.flowBeside = o.head.FlowKey != "" && len(o.head.FlowKey) <= keyMax && o.head.OrderKey == "" && !h.alone(true); h.flowBeside {
		h.fields.FlowKey = ""
	}
	h.encoded = wire.Marshal(&h.fields)
	if h.fields.Key, h.fields.FlowKey = o.head.Key, o.head.FlowKey; len(h.encoded) <= headMax {
		return h, nil
	}

	if len(h.encoded)-len(o.head.Message) <= headMax {
		return nil, newError(ErrTooBig, "the options and the message take %d bytes, which is over the limit of %d; "+
			"submit without WithMessage, and then use Send", len(h.encoded), headMax)
	}
	return nil, newError(ErrTooBig, "the options and headers take %d bytes, which is over the limit of %d", len(h.encoded), headMax)
}

// forBlob returns the same head for a task whose payload is a blob.
func (h *head) forBlob() *head {
	blob := *h
	blob.fields.Payload, blob.keyBeside, blob.flowBeside = wire.PayloadKindBlob, false, false
	blob.encoded = wire.Marshal(&blob.fields)
	return &blob
}

// identifies reports whether all submissions with this head would stand for a single task.
func (h *head) identifies() bool {
	return h.fields.Key != "" || h.fields.Dedup != wire.DedupNone || h.fields.AfterGroup != ""
}

// sharesFrame reports whether a task with the other head can follow one with this head in a frame.
func (h *head) sharesFrame(other *head, hasKeys bool) bool {
	return h == other || (h.keyBeside == other.keyBeside && h.flowBeside == other.flowBeside && bytes.Equal(h.encoded, other.encoded) &&
		(hasKeys || h.fields.FlowKey == other.fields.FlowKey))
}

// alone reports whether a task with this head needs a frame of its own. hasKeys is whether the broker has the feature Keys.
func (h *head) alone(hasKeys bool) bool {
	f := &h.fields
	return (f.Key != "" && !(h.keyBeside && hasKeys)) || f.Dedup != wire.DedupNone || f.AfterGroup != "" || len(f.After) > 0
}
