// Lists tasks, and runs failed ones again.

package hillock

import (
	"context"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

const (
	defaultTaskLimit = 100
	taskPageSize     = 1000
)

// TaskFilter selects tasks. A task must match all fields that are not zero.
type TaskFilter struct {
	Queue          string
	Type           string // a trailing "*" matches a prefix
	State          State
	IdempotencyKey string
	FlowKey        string
	Header         string // one header, as "NAME=VALUE"
	Worker         string
	Group          string
	Code           Code      // the code that it has ended with, such as ErrTimeout
	ErrorText      string    // a part of its error message
	Since, Until   time.Time // it was submitted at or after Since, and before Until

	Limit  int    // the most tasks to return; default: 100
	Cursor uint64 // the Cursor of the previous page, to continue with the same filter
}

// TaskPage is one page of a list of tasks.
type TaskPage struct {
	Tasks       []TaskInfo // newest first. They lack FlowKey, Headers and Failures, which ShowTask returns
	Cursor      uint64     // where the next page starts, or 0 if there are no more tasks
	HistoryFrom time.Time  // how far back the history reaches; tasks that ended earlier may be missing
}

func limitOrDefault(limit int) (int, error) {
	if limit < 0 {
		return 0, newError(ErrInvalidInput, "Limit must not be negative, got %d", limit).withOutcome(false)
	}
	if limit == 0 {
		return defaultTaskLimit, nil
	}
	return limit, nil
}

func wireState(state State) (wire.TaskState, error) {
	if state == "" {
		return wire.TaskStateUnknown, nil
	}
	for known := wire.TaskStateScheduled; known <= wire.TaskStateDead; known++ {
		if stateOf(known) == state {
			return known, nil
		}
	}
	return 0, newError(ErrInvalidInput, "unknown state %q; expected one such as StateDead", state).withOutcome(false)
}

// timeBound returns 0, which is no bound, only for the zero time.
func timeBound(t time.Time) uint64 {
	if t.IsZero() {
		return 0
	}
	return uint64(max(t.UnixMilli(), 1))
}

// ListTasks finds unfinished tasks and those in the history, newest first. It leaves out the tasks that you may not see.
func (c *Client) ListTasks(ctx context.Context, filter TaskFilter) (TaskPage, error) {
	limit, err := limitOrDefault(filter.Limit)
	if err != nil {
		return TaskPage{}, err
	}
	state, err := wireState(filter.State)
	if err != nil {
		return TaskPage{}, err
	}

	m := wire.Request{Verb: wire.VerbTaskFind, Name: filter.Queue, Type: filter.Type, State: state, Key: filter.IdempotencyKey,
		FlowKey: filter.FlowKey, Header: filter.Header, Worker: filter.Worker, Group: filter.Group, Code: wire.ErrorCode(filter.Code),
		Text: filter.ErrorText, FromMs: timeBound(filter.Since), ToMs: timeBound(filter.Until), NewestFirst: true, Cursor: filter.Cursor}
	var page TaskPage
	for {
		reply, err := c.nextTasks(ctx, &m, limit-len(page.Tasks))
		if err != nil {
			return TaskPage{}, err
		}
		for i := range reply.Tasks {
			info, err := c.taskInfoOf(&reply.Tasks[i])
			if err != nil {
				return TaskPage{}, err
			}
			page.Tasks = append(page.Tasks, info)
		}

		page.Cursor, page.HistoryFrom = reply.Next, moment(reply.HistoryFromMs)
		if page.Cursor == 0 || len(page.Tasks) >= limit {
			return page, nil
		}
	}
}

// nextTasks asks for up to limit tasks of a search, and advances the cursor of m. A page can be empty without being the last.
func (c *Client) nextTasks(ctx context.Context, m *wire.Request, limit int) (*wire.Reply, error) {
	m.Limit = uint32(min(limit, taskPageSize))
	reply, err := c.ask(ctx, *m)
	if err != nil {
		return nil, err
	}
	if reply.Next != 0 && reply.Next == m.Cursor {
		return nil, badReply("its cursor does not advance")
	}
	m.Cursor = reply.Next
	return reply, nil
}

// RetryOptions are the options of [Client.RetryTask] and [Client.RetryWithDependents].
type RetryOptions struct {
	// Force retries a task with steps even if it could go forward past a compensation, or repeat the effect of a child.
	Force bool
}

// RetryTask makes a failed, cancelled, lost or dead task ready again, with its id and a new set of attempts. A delayed task becomes ready
// too. For a task in any other state, it fails with ErrWrongState.
func (c *Client) RetryTask(ctx context.Context, id uint64, options RetryOptions) error {
	return c.command(ctx, wire.Request{Verb: wire.VerbTaskRetry, Tasks: []uint64{id}, Force: options.Force})
}

// Retried is the effect of [Client.RetryWithDependents].
type Retried struct {
	Count int              // the tasks that will run again
	Left  map[uint64]error // why dependents stay cancelled, by id, for up to 1,000 of them
}

// RetryWithDependents retries a task unless it is open or done, and resumes the tasks that were cancelled because of it. They wait for
// their earlier tasks again. It needs a broker of version 0.7.0, and raises its store to format 7.
func (c *Client) RetryWithDependents(ctx context.Context, id uint64, options RetryOptions) (Retried, error) {
	reply, err := c.ask(ctx, wire.Request{Verb: wire.VerbTaskRetryDependents, Tasks: []uint64{id}, Force: options.Force})
	if err != nil {
		return Retried{}, err
	}

	retried := Retried{Count: int(reply.Count), Left: map[uint64]error{}}
	for _, row := range reply.Tasks {
		retried.Left[row.Task] = newError(Code(row.Code), "%s", row.Reason).because(row.ErrorReason, row.ErrorSubject)
	}
	return retried, nil
}

// RedriveFilter selects the dead letters of a queue. A letter must match all fields that are not zero.
type RedriveFilter struct {
	Type  string // a trailing "*" matches a prefix. It needs a broker of version 0.7.0
	Code  Code   // the code that it has ended with, such as ErrTimeout
	Limit int    // the most dead letters to redrive; default: 100
}

// RedriveQueue makes dead letters ready again, and returns their number. It leaves alone those that have a HoldReason.
func (c *Client) RedriveQueue(ctx context.Context, queue string, filter RedriveFilter) (int, error) {
	limit, err := limitOrDefault(filter.Limit)
	if err != nil {
		return 0, err
	}
	if queue == "" {
		return 0, newError(ErrInvalidInput, "a redrive needs the name of a queue").withOutcome(false)
	}

	if filter.Type != "" {
		if err := c.checkRedrivesByType(ctx); err != nil {
			return 0, err
		}
	}

	reply, err := c.ask(ctx, wire.Request{Verb: wire.VerbDlqRedrive, Name: queue, Type: filter.Type, Code: wire.ErrorCode(filter.Code),
		Limit: uint32(min(limit, 1<<30))})
	if err != nil {
		return 0, err
	}
	return int(reply.Count), nil
}

// checkRedrivesByType fails for an older broker, which would ignore the type and redrive the others too.
func (c *Client) checkRedrivesByType(ctx context.Context) error {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	c.mu.Lock()
	defer c.mu.Unlock()

	if err := c.ready(ctx); err != nil {
		return err.withOutcome(false)
	}
	if !c.hasSteps4() {
		return needsSteps4("a redrive by type").withOutcome(false)
	}
	return nil
}
