// The handle of a row in the outbox, which becomes a task when the relay sends it.

package hillock

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"time"
)

// OutboxTask is a handle for a task that was written to the outbox, and whose result has the type Out. It holds no connection.
// To use it in another process, pass its ID to TaskType.OutboxTask there.
type OutboxTask[Out any] struct {
	ID string // the row's UUID; the task gets its own id when the relay sends it

	name        string
	schema      string         // quoted
	transaction sql.NullString // the id of the one that has written the row, if that is known
	err         error
}

var uuidPattern = regexp.MustCompile(`^[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}$`)

// OutboxTask returns a handle for an outbox row of this type, from its UUID. The type's WithOutboxSchema says where the row is.
func (t *TaskType[In, Out]) OutboxTask(id string) OutboxTask[Out] {
	task := OutboxTask[Out]{ID: id, name: t.name}
	var o *taskOptions
	if o, task.err = resolveOptions(t.defaults); task.err == nil {
		task.schema, task.err = o.outbox.quotedSchema()
	}
	return task
}

// Result waits as Task does, and then returns what Task.Result returns.
func (t OutboxTask[Out]) Result(ctx context.Context, c *Client, db *sql.DB) (output Out, err error) {
	task, err := t.Task(ctx, c, db)
	if err != nil {
		return output, err
	}
	return task.Result(ctx)
}

// Task polls the database until the relay has sent the row or ctx ends, and returns the task. The client must be in the relay's
// namespace. With pgx, get the *sql.DB from stdlib.OpenDBFromPool.
//
// The error wraps that of your driver, or matches one of these:
//   - ErrWrongState: the transaction is still open, or the row is held for an operator because it may have been sent already.
//   - ErrNotFound: there is no such row, because it was rolled back or pruned. After TaskType.OutboxTask, it may also be uncommitted.
//   - ErrPermanent: the broker has refused the row.
//   - ErrTimeout or ErrCancelled: ctx has ended, which has no effect on the row.
func (t OutboxTask[Out]) Task(ctx context.Context, c *Client, db *sql.DB) (Task[Out], error) {
	switch {
	case t.err != nil:
		return Task[Out]{}, t.err
	case t.schema == "":
		return Task[Out]{}, newError(ErrInvalidInput, "an OutboxTask must come from a successful SubmitTx, or from TaskType.OutboxTask")
	case !uuidPattern.MatchString(t.ID):
		return Task[Out]{}, newError(ErrInvalidInput, "%q is not a UUID", t.ID)
	case c == nil || db == nil:
		return Task[Out]{}, newError(ErrInvalidInput, "the wait for an outbox row needs a client and a database")
	}
	for pause := 10 * time.Millisecond; ; pause = min(2*pause, 500*time.Millisecond) {
		id, err := t.poll(ctx, db)
		switch {
		case id != 0:
			return Task[Out]{ID: id, client: c, name: t.name}, nil
		case err != nil && ctx.Err() == nil:
			return Task[Out]{}, err
		case err == nil && sleep(ctx, pause):
			continue
		case errors.Is(ctx.Err(), context.DeadlineExceeded):
			return Task[Out]{}, newError(ErrTimeout, "the relay has not sent the outbox row %s: %w", t.ID, ctx.Err())
		}
		return Task[Out]{}, newError(ErrCancelled, "cancelled while waiting for the outbox row %s: %w", t.ID, ctx.Err())
	}
}

// poll returns the task's id, or 0 while the row is waiting. The statement's own snapshot says whether the transaction is open, so a
// commit during the query cannot look like a rollback.
func (t OutboxTask[Out]) poll(ctx context.Context, db *sql.DB) (id uint64, err error) {
	query := `SELECT coalesce(s.state, ''), coalesce(s.task, 0), coalesce(s.error, ''),
		coalesce(NOT pg_visible_in_snapshot($2::text::xid8, pg_current_snapshot()), false)
		FROM (SELECT) AS one LEFT JOIN ` + t.schema + `.status($1::text::uuid) AS s ON true`
	var state, reason string
	var open bool
	row := "the outbox row " + t.ID
	if err := db.QueryRowContext(ctx, query, t.ID, t.transaction).Scan(&state, &id, &reason, &open); err != nil {
		return 0, fmt.Errorf("cannot read %s: %w", row, err)
	}
	switch {
	case state == "sent":
		return id, nil
	case state == "waiting":
		return 0, nil
	case state == "failed":
		return 0, newError(ErrPermanent, "the broker has refused %s: %s; see hillock outbox retry", row, reason)
	case state == "held":
		return 0, newError(ErrWrongState, "%s is held for an operator: %s", row, reason)
	case state != "":
		return 0, newError(ErrUnsupported, "%s has the unknown state %q; upgrade this library", row, state)
	case open:
		return 0, newError(ErrWrongState, "cannot wait for %s while the transaction is open; commit first", row)
	}
	reasons := "was rolled back"
	if !t.transaction.Valid {
		reasons = "is not committed yet, " + reasons
	}
	return 0, newError(ErrNotFound, "%s is not in the schema %s: it %s, or was sent and then pruned", row, t.schema, reasons)
}
