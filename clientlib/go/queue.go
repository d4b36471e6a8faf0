// Administration of queues: settings, counters, limits by flow key, and the scaling signal.

package hillock

import (
	"context"
	"errors"
	"strings"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

// SetQueue changes the settings that are not nil, and creates the queue if necessary. The queue of a task type is named like the type,
// unless you use [WithQueue].
func (c *Client) SetQueue(ctx context.Context, queue string, settings QueueSettings) error {
	x, m := converter{toWire: true}, wire.NewQueueSettings()
	if settings.convert(&x, &m); x.err != nil {
		return x.err
	}
	return c.upsert(ctx, wire.Request{Name: queue, Settings: &m}, wire.VerbQueueSet, ErrNotFound, wire.VerbQueueCreate, ErrExists)
}

// upsert tries one verb, and the other if that fails with the given code. Another client may get in between, so it goes back once.
func (c *Client) upsert(ctx context.Context, m wire.Request, first wire.Verb, firstCode Code, second wire.Verb, secondCode Code) error {
	try := func(verb wire.Verb) error {
		m.Verb = verb
		return c.command(ctx, m)
	}
	if err := try(first); !errors.Is(err, firstCode) {
		return err
	}
	if err := try(second); !errors.Is(err, secondCode) {
		return err
	}
	return try(first)
}

// QueueInfo is the state of a queue.
type QueueInfo struct {
	Name     string
	Paused   bool
	Settings QueueSettings
	Workers  int
	// The tasks that are in the queue now. Scheduled ones are delayed, or wait for a retry or for other tasks.
	Ready, Leased, Scheduled, Dead uint64
	// Counters of the tasks that were submitted, and of how they have ended.
	SubmittedTotal, DoneTotal, FailedTotal, ExpiredTotal, CancelledTotal, DeadTotal uint64
	// OldestReady is the age of the oldest ready task, or 0.
	OldestReady time.Duration
	// PayloadBytes is an estimate of the payloads that it keeps, blobs included. It is nil if the broker is older than 0.7.0.
	PayloadBytes *int64
	// Closed is true while it refuses new tasks.
	Closed bool
}

// Queue returns the state of a queue, or fails with ErrNotFound.
func (c *Client) Queue(ctx context.Context, queue string) (QueueInfo, error) {
	reply, err := c.ask(ctx, wire.Request{Verb: wire.VerbQueueShow, Name: queue})
	if err != nil {
		return QueueInfo{}, err
	}
	if len(reply.Queues) == 0 || reply.Queues[0].Settings == nil {
		return QueueInfo{}, badReply("it has no queue")
	}
	m := reply.Queues[0]
	info := QueueInfo{Name: m.Name, Paused: m.Paused, Workers: int(m.Workers), Ready: m.Ready, Leased: m.Leased, Scheduled: m.Scheduled,
		Dead: m.Dead, SubmittedTotal: m.SubmittedTotal, DoneTotal: m.DoneTotal, FailedTotal: m.FailedTotal, ExpiredTotal: m.ExpiredTotal,
		CancelledTotal: m.CancelledTotal, DeadTotal: m.DeadTotal, OldestReady: fromMilliseconds(m.OldestReadyMs), Closed: m.Closed}
	if m.HasPayloadBytes {
		size := int64(m.PayloadBytes)
		info.PayloadBytes = &size
	}
	info.Settings.convert(&converter{}, m.Settings)
	return info, nil
}

// PauseQueue stops deliveries. The queue still accepts tasks, and running tasks continue.
func (c *Client) PauseQueue(ctx context.Context, queue string) error {
	return c.command(ctx, wire.Request{Verb: wire.VerbQueuePause, Name: queue})
}

// ResumeQueue ends a pause, including those that workers have asked for with [RateLimited].
func (c *Client) ResumeQueue(ctx context.Context, queue string) error {
	return c.command(ctx, wire.Request{Verb: wire.VerbQueueResume, Name: queue})
}

// CloseQueue makes a queue refuse new tasks with ErrQueueFull, so that it can drain. It needs a broker of version 0.7.0, and raises its
// store to format 7.
func (c *Client) CloseQueue(ctx context.Context, queue string) error {
	return c.command(ctx, wire.Request{Verb: wire.VerbQueueClose, Name: queue})
}

// OpenQueue makes a closed queue accept new tasks again.
func (c *Client) OpenQueue(ctx context.Context, queue string) error {
	return c.command(ctx, wire.Request{Verb: wire.VerbQueueOpen, Name: queue})
}

// KeyLimit is an exception to a queue's limits for each flow key. A nil field is inherited from a less specific pattern, or from the queue.
type KeyLimit struct {
	Pattern     string // a flow key, or a prefix followed by "*"; each matching key has its own limit
	Concurrency *int   // 0: no limit
	Rate        *Rate
	Weight      *int // the key's share of worker time with FairByKey, from 1 to 1,000
}

func (l *KeyLimit) convert(x *converter, m *wire.FlowLimit) {
	convertNumber(x, "Concurrency", &l.Concurrency, &m.Concurrency)
	convertRate(x, "Rate", &l.Rate, &m.Rate, &m.RatePeriodMs, &m.RateBurst)
	convertNumber(x, "Weight", &l.Weight, &m.Weight)
}

// SetKeyLimit replaces the exception that has this pattern, in a queue that exists. If all its limits are nil, it removes the exception.
func (c *Client) SetKeyLimit(ctx context.Context, queue string, limit KeyLimit) error {
	x, m := converter{toWire: true}, wire.NewFlowLimit()
	if limit.convert(&x, &m); x.err != nil {
		return x.err
	}
	m.Pattern = limit.Pattern
	return c.command(ctx, wire.Request{Verb: wire.VerbQueueLimit, Name: queue, Spec: wire.Marshal(&m)})
}

// KeyLimits returns the exceptions of a queue.
func (c *Client) KeyLimits(ctx context.Context, queue string) ([]KeyLimit, error) {
	rows, err := c.flowRows(ctx, wire.Request{Name: queue}, false)
	var limits []KeyLimit
	for _, row := range rows {
		limits = append(limits, row.KeyLimit)
	}
	return limits, err
}

// KeyState is the state of one flow key. Its KeyLimit has the key as Pattern, and the limits that apply to it.
type KeyState struct {
	KeyLimit
	Running, Waiting uint64
	PausedUntil      time.Time // zero unless a worker has paused the key
}

// FlowKeys returns the busiest flow keys of a queue, at most 1,000. If key is not empty it returns only that key, even without tasks.
func (c *Client) FlowKeys(ctx context.Context, queue, key string) ([]KeyState, error) {
	return c.flowRows(ctx, wire.Request{Name: queue, FlowKey: key, Limit: 1000}, true)
}

func (c *Client) flowRows(ctx context.Context, m wire.Request, keys bool) ([]KeyState, error) {
	m.Verb = wire.VerbQueueLimits
	specs, err := askSpecs[wire.FlowLimit](ctx, c, m)
	var rows []KeyState
	for i, spec := range specs {
		if spec.IsKey == keys {
			row := KeyState{KeyLimit{Pattern: spec.Pattern}, spec.Running, spec.Waiting, moment(spec.PausedUntilMs)}
			row.convert(&converter{}, &specs[i])
			rows = append(rows, row)
		}
	}
	return rows, err
}

// Demand is the scaling signal of a queue. Scale your workers on Startable plus Running.
type Demand struct {
	// Startable counts the tasks that could start now, given enough workers. Delayed tasks and those that a limit holds do not count.
	Startable uint64
	// Running counts the tasks that workers hold.
	Running uint64
	// ByRequirement has the sum of both for each predicate of WithRequire, and under "" for tasks without one. It has at most 1,000
	// predicates, and none if you may not see every task type of the queue.
	ByRequirement map[string]uint64
}

// Demand returns the scaling signal of a queue. It is zero for a queue that does not exist.
func (c *Client) Demand(ctx context.Context, queue string) (Demand, error) {
	reply, err := c.ask(ctx, wire.Request{Verb: wire.VerbQueueDemand, Name: queue})
	if err != nil {
		return Demand{}, err
	}
	demand := Demand{reply.Count - reply.Asked, reply.Asked, map[string]uint64{}}
	for _, stat := range reply.Stats {
		if kind, predicate, _ := strings.Cut(stat.Name, ":"); kind == "startable" || kind == "running" {
			demand.ByRequirement[predicate] += uint64(stat.Value)
		}
	}
	return demand, nil
}
