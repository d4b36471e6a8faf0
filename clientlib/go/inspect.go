// What the broker knows about one task, and why the task is not running.

package hillock

import (
	"context"
	"strings"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

// TaskInfo is a task as the broker knows it. Text and times that are not known are zero.
type TaskInfo struct {
	ID             uint64
	State          State
	Type, Queue    string
	Priority       int
	IdempotencyKey string
	FlowKey        string
	Headers        map[string]string
	Parent         uint64
	Principal      string // the principal that submitted it
	Worker         string // the worker of its latest attempt

	SubmittedAt, StartedAt, EndedAt time.Time // StartedAt is that of the latest attempt

	Progress     float64 // from 0 to 1
	ProgressText string
	Deliveries   int
	Failures     []FailedAttempt // as far as the broker keeps them
	Err          *Error          // what it has ended with, or nil

	ReplacedBy uint64 // the task that took its place
	Erased     bool   // its data was erased
	Archived   bool   // this record comes from the history

	// Both are nil if the broker is older than 0.6.0, and does not report them.
	HasSteps    *bool // whether it has steps or messages
	UnreadCount *int  // the number of its messages that no step has received

	// "done", "failed" or "unfinished" if it has not succeeded and its last steps are marked as compensation, and else empty.
	Compensation string
	// Why a redrive of its queue leaves it alone, as the Reason of an [Error]. Empty if it does not.
	HoldReason string

	// The size of its payload, for a blob that of the content. It is nil if that is not known.
	PayloadBytes *int64
}

// payloadBytes is nil for a blob whose size an older broker has not sent, and for a task without a type, which has lost its record.
func payloadBytes(m *wire.TaskInfo) *int64 {
	size, known := int64(m.Size), m.Type != "" && !m.Erased
	if m.PayloadKind == wire.PayloadKindBlob {
		size, known = int64(m.BlobSize), m.BlobSize > 0
	}
	if !known {
		return nil
	}
	return &size
}

var compensations = map[wire.Compensation]string{
	wire.CompensationUnfinished: "unfinished", wire.CompensationDone: "done", wire.CompensationFailed: "failed",
}

// FailedAttempt is one failed attempt of a task.
type FailedAttempt struct {
	Attempt int // the number of the delivery, from 1
	At      time.Time
	Worker  string
	Err     *Error
}

// ShowTask returns a task's record. It fails with ErrNotFound if the broker does not know the task, or no longer does.
func (c *Client) ShowTask(ctx context.Context, id uint64) (TaskInfo, error) {
	m, err := c.showTask(ctx, id)
	if err != nil {
		return TaskInfo{}, err
	}
	return c.taskInfoOf(m)
}

func (c *Client) taskInfoOf(m *wire.TaskInfo) (TaskInfo, error) {
	var head wire.TaskHead
	if len(m.Head) > 0 {
		if err := wire.Unmarshal(m.Head, &head); err != nil {
			return TaskInfo{}, badReply(err)
		}
	}
	info := TaskInfo{ID: m.Task, State: stateOf(m.State), Type: m.Type, Queue: m.Queue, Priority: int(m.Priority), IdempotencyKey: m.Key,
		FlowKey: head.FlowKey, Headers: headerMap(head.Headers), Parent: m.Parent, Principal: m.Principal, Worker: m.Worker,
		SubmittedAt: moment(m.SubmittedMs), StartedAt: moment(m.StartedMs), EndedAt: moment(m.SettledMs),
		Progress: float64(m.Progress) / 1e6, ProgressText: m.ProgressText, Deliveries: int(m.Acquired),
		ReplacedBy: m.ReplacedBy, Erased: m.Erased, Archived: m.Archived,
		Compensation: compensations[m.Compensation], HoldReason: m.HoldReason, PayloadBytes: payloadBytes(m)}
	if c.reportsFacts() {
		hasSteps, unread := m.HasSteps, int(m.Unread)
		info.HasSteps, info.UnreadCount = &hasSteps, &unread
	}
	if m.Code != wire.ErrorCodeOk && m.State > wire.TaskStateDone {
		info.Err = remoteError(Code(m.Code), []byte(m.Reason), m.AppCode).because(m.ErrorReason, m.ErrorSubject)
	}
	for _, a := range m.Attempts {
		info.Failures = append(info.Failures, FailedAttempt{int(a.Attempt), moment(a.TimeMs), a.Worker,
			remoteError(Code(a.Code), []byte(a.Text), a.AppCode)})
	}
	return info, nil
}

func (c *Client) reportsFacts() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.welcome.Features&wire.FeatureFacts != 0
}

// Reason is one reason why a task is where it is.
type Reason struct {
	// Kind is the word that "hillock task why -o json" prints, such as "no_entry" (no worker), "requirement", "no_credit", "paused",
	// "delayed", "order" or "after". The limits are "concurrency", "rate", "worker_pause", "key_concurrency", "key_rate", "key_pause"
	// and "key_turn".
	Kind      string
	Text      string    // for a limit, a sentence with its numbers
	Value     string    // for a limit, the flow key; for a requirement, the worker's parameter
	Predicate string    // the requirement that is not met
	Worker    string    // the worker that the reason is about
	Task      uint64    // the task that it waits for, or that has replaced it
	At        time.Time // when the delay, rate limit or pause ends
}

var reasonKinds = strings.Fields(`unknown settled leased paused delayed order unreadable no_entry requirement no_credit away in_line
	expires after group share denied concurrency rate worker_pause key_concurrency key_rate key_pause key_turn step withheld`)

// Why returns what keeps a task from starting, such as a limit or a missing worker, or else where the task is.
func (c *Client) Why(ctx context.Context, id uint64) ([]Reason, error) {
	specs, err := askSpecs[wire.WhyReason](ctx, c, wire.Request{Verb: wire.VerbTaskWhy, Tasks: []uint64{id}, Limit: 100})
	var reasons []Reason
	for _, m := range specs {
		if int(m.Kind) >= len(reasonKinds) {
			m.Kind = 0
		}
		reasons = append(reasons, Reason{reasonKinds[m.Kind], m.Text, m.Value, m.Predicate, m.Worker, m.Task, moment(m.AtMs)})
	}
	return reasons, err
}
