// The handle of a submitted task: its result, its updates, its state, and cancelling it.

package hillock

import (
	"context"
	"log/slog"
	"strings"

	"hillock.invalid/hillock/internal/wire"
)

// State is the state of a task, as `hillock task show` prints it.
type State string

// The states of a task.
const (
	StateScheduled State = "scheduled" // delayed, or waiting for a retry or for other tasks
	StateReady     State = "ready"     // waiting for a worker
	StateLeased    State = "leased"    // delivered to a worker
	StateStarted   State = "started"
	StateDone      State = "done"
	StateFailed    State = "failed"
	StateCancelled State = "cancelled"
	StateExpired   State = "expired"
	StateLost      State = "lost" // an at-most-once task whose worker was lost
	StateDead      State = "dead" // a dead letter
)

func stateOf(state wire.TaskState) State { return State(strings.ToLower(state.String())) }

// Task is a handle for a submitted task whose result has the type Out. To use the task in another process, pass its ID to
// TaskType.Task there.
type Task[Out any] struct {
	ID     uint64
	client *Client
	name   string
}

// Result waits until the task has ended or ctx ends, and returns the task's output. Ending ctx does not cancel the task.
//
// If the task has not succeeded, the error is an *Error whose TaskID and State are set. If the broker no longer has the result,
// the error matches ErrNotFound: see WithRetention.
//
// In a handler, pass the handler's context. The handler then lends its slot to another task if the wait could deadlock: at once if the
// awaited type leads back to it through the handlers of its client, and otherwise once all its slots are waiting and no wait
// has ended for at least 10 s. WithAfter avoids the wait altogether.
func (t Task[Out]) Result(ctx context.Context) (Out, error) {
	outputs, err := Results(ctx, []Task[Out]{t})
	return outputs[0], err
}

// Results waits until all the tasks have ended or ctx ends, and returns their outputs in the same order. The tasks must belong to one
// client. The error is that of the first task without an output. The outputs of the other tasks are valid even then.
func Results[Out any](ctx context.Context, tasks []Task[Out]) ([]Out, error) {
	outputs := make([]Out, len(tasks))
	if len(tasks) == 0 {
		return outputs, nil
	}
	c, waiters := tasks[0].client, make([]waiter, len(tasks))
	for i, t := range tasks {
		if err := t.check(); err != nil {
			return outputs, err
		}
		if t.client != c {
			return outputs, newError(ErrInvalidInput, "the tasks of Results must belong to one client")
		}
		waiters[i].task = t.ID
	}
	defer lendSlot(ctx, tasks[0].name, true)()
	c.results.await(ctx, waiters)
	decode := decoderOf[Out](unmarshalValue)
	var first error
	for i := range waiters {
		var err error
		if w := &waiters[i]; w.err != nil {
			err = w.err
		} else {
			outputs[i], err = decode(ctx, c, w.result)
		}
		if first == nil {
			first = err
		}
	}
	return outputs, first
}

func (t Task[Out]) check() error {
	if t.client == nil || t.ID == 0 {
		return newError(ErrNotFound, "the task has no id, because it was not submitted")
	}
	return nil
}

// UpdateKind tells which fields of an Update are set.
type UpdateKind uint8

// The kinds of updates.
const (
	UpdateProgress = UpdateKind(wire.UpdateKindProgress) // Progress and Text
	UpdateLog      = UpdateKind(wire.UpdateKindLog)      // Level and Text
	UpdateYield    = UpdateKind(wire.UpdateKindYield)    // Number counts the items from 0, and Decode reads the item
	UpdateState    = UpdateKind(wire.UpdateKindState)    // Text is "started", "retry", "cancelling" and so on, and Number is the attempt
)

// Update is news about a task that has not ended.
type Update struct {
	Kind     UpdateKind
	Progress float64 // from 0 to 1
	Level    slog.Level
	Text     string
	Number   int

	decode func(into any) error
}

// Decode reads a yielded item into the value that into points to.
func (u Update) Decode(into any) error {
	if u.decode == nil {
		return newError(ErrInvalidInput, "only an update of the kind UpdateYield has an item to decode")
	}
	return u.decode(into)
}

// logLevels has the slog level of each level of the protocol: debug, info, notice, warning and error.
var logLevels = [...]slog.Level{slog.LevelDebug, slog.LevelInfo, slog.LevelInfo + 2, slog.LevelWarn, slog.LevelError}

// Watch is like Result, and calls onUpdate in the calling goroutine for each update. If onUpdate returns an error, Watch returns it.
//
// You get every yielded item exactly once and in order, from the first one, even across reconnects. Progress, log lines and states
// arrive from now on, and are dropped if you read them too slowly.
func (t Task[Out]) Watch(ctx context.Context, onUpdate func(Update) error) (output Out, err error) {
	if err := t.check(); err != nil {
		return output, err
	}
	c := t.client
	defer lendSlot(ctx, t.name, true)()
	result, err := c.results.watch(ctx, t.ID, func(item wire.UpdateItem, data []byte) error {
		u := Update{Kind: UpdateKind(item.Kind)}
		switch u.Kind {
		case UpdateProgress:
			u.Progress, u.Text = float64(item.Number)/1e6, string(data)
		case UpdateLog:
			u.Level, u.Text = logLevels[min(int(item.Level), len(logLevels)-1)], string(data)
		case UpdateState:
			u.Number, u.Text = int(item.Number), strings.ToLower(wire.Phase(item.Level).String())
		case UpdateYield:
			u.Number = int(item.Number)
			u.decode = func(into any) error {
				if item.Code != wire.ErrorCodeOk {
					return newError(Code(item.Code), "the broker cannot read item %d of task %d", item.Number, t.ID)
				}
				return c.decodeValue(ctx, payload{item.Payload, data}, into)
			}
		default:
			return nil
		}
		return onUpdate(u)
	})
	if err != nil {
		return output, err
	}
	return decoderOf[Out](unmarshalValue)(ctx, c, result)
}

// Cancel cancels the task. If it is running, the context of its handler ends. A task with steps gets an error from its next steps
// instead: see Step. The broker keeps the reason with the task.
func (t Task[Out]) Cancel(ctx context.Context, reason string) error {
	if err := t.check(); err != nil {
		return err
	}
	m := wire.NewRequest()
	m.Verb, m.Tasks, m.Text = wire.VerbTaskCancel, []uint64{t.ID}, clip(reason, textMax)
	_, err := t.client.request(ctx, &m)
	return err
}

// State asks the broker for the task's current state.
func (t Task[Out]) State(ctx context.Context) (State, error) {
	if err := t.check(); err != nil {
		return "", err
	}
	info, err := t.client.showTask(ctx, t.ID)
	if err != nil {
		return "", err
	}
	return stateOf(info.State), nil
}

func (c *Client) showTask(ctx context.Context, id uint64) (*wire.TaskInfo, error) {
	m := wire.NewRequest()
	m.Verb, m.Tasks = wire.VerbTaskShow, []uint64{id}
	reply, err := c.request(ctx, &m)
	if err != nil {
		return nil, err
	}
	if len(reply.Tasks) == 0 || reply.Tasks[0].State == wire.TaskStateUnknown {
		return nil, unknownTask(ErrNotFound, id)
	}
	return &reply.Tasks[0], nil
}
