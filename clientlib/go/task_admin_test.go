// Tests of lists of tasks, retries, redrives and closed queues.

package hillock

import (
	"context"
	"errors"
	"testing"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

func stateNow(ctx context.Context, t *testing.T, c *Client, id uint64) State {
	return got(c.ShowTask(ctx, id))(t).State
}

func TestDeadLettersAreListedRetriedAndRedriven(t *testing.T) {
	ctx, broker, c := withBroker(t)
	mail, sms := Define[number, int]("mail", WithQueue("out")), Define[number, int]("sms", WithQueue("out"))
	var ids []uint64
	for _, kind := range []*TaskType[number, int]{mail, sms, mail, sms, mail} {
		ids = append(ids, got(kind.Submit(ctx, c, number{1}, WithMaxAttempts(1)))(t).ID)
	}
	for _, kind := range []*TaskType[number, int]{mail, sms} {
		serving(t, broker.URL(), kind, nil, func(context.Context, *Job, number) (int, error) { return 0, errors.New("broken") })
	}
	eventually(t, "all are dead", func() bool { return got(c.Queue(ctx, "out"))(t).Dead == 5 })
	succeeds(t, c.PauseQueue(ctx, "out"))

	filter := TaskFilter{Queue: "out", Type: "mail", State: StateDead, ErrorText: "broken", Limit: 2}
	page := got(c.ListTasks(ctx, filter))(t)
	same(t, []uint64{page.Tasks[0].ID, page.Tasks[1].ID}, []uint64{ids[4], ids[2]})
	filter.Cursor = page.Cursor
	page = got(c.ListTasks(ctx, filter))(t)
	same(t, []uint64{uint64(len(page.Tasks)), page.Tasks[0].ID, page.Cursor}, []uint64{1, ids[0], 0})
	same(t, len(got(c.ListTasks(ctx, TaskFilter{Since: time.Now().Add(time.Hour)}))(t).Tasks), 0)
	_, err := c.ListTasks(ctx, TaskFilter{State: "sleepy"})
	failsWith(t, err, ErrInvalidInput)

	same(t, got(c.RedriveQueue(ctx, "out", RedriveFilter{Code: ErrTimeout}))(t), 0)
	same(t, got(c.RedriveQueue(ctx, "out", RedriveFilter{Type: "sms"}))(t), 2)
	same(t, []State{stateNow(ctx, t, c, ids[0]), stateNow(ctx, t, c, ids[1])}, []State{StateDead, StateReady})
	succeeds(t, c.RetryTask(ctx, ids[0], RetryOptions{}))
	failsWith(t, c.RetryTask(ctx, ids[0], RetryOptions{}), ErrWrongState)
	succeeds(t, c.command(ctx, wire.Request{Verb: wire.VerbTaskCancel, Tasks: ids[:1]}))
	same(t, got(c.RedriveQueue(ctx, "out", RedriveFilter{Type: "ma*", Limit: 1}))(t), 1)
	same(t, got(c.RedriveQueue(ctx, "out", RedriveFilter{}))(t), 1)
	same(t, stateNow(ctx, t, c, ids[0]), StateCancelled)
	_, err = c.RedriveQueue(ctx, "", RedriveFilter{Type: "sms"})
	failsWith(t, err, ErrInvalidInput)
}

func TestARetryResumesDependentsInAClosedQueue(t *testing.T) {
	ctx, _, c := withBroker(t)
	link := Define[number, int]("link")
	first, other := got(link.Submit(ctx, c, number{1}))(t).ID, got(link.Submit(ctx, c, number{2}))(t).ID
	second := got(link.Submit(ctx, c, number{3}, WithAfter(first)))(t).ID
	join := got(link.Submit(ctx, c, number{4}, WithAfter(first, other)))(t).ID
	succeeds(t, c.command(ctx, wire.Request{Verb: wire.VerbTaskCancel, Tasks: []uint64{first, other}}))
	eventually(t, "all are cancelled", func() bool { return got(c.Queue(ctx, "link"))(t).CancelledTotal == 4 })

	succeeds(t, c.CloseQueue(ctx, "link"))
	same(t, got(c.Queue(ctx, "link"))(t).Closed, true)
	retried := got(c.RetryWithDependents(ctx, first, RetryOptions{}))(t)
	same(t, []int{retried.Count, len(retried.Left)}, []int{2, 1})
	failsWith(t, retried.Left[join], ErrDependency)
	same(t, stateNow(ctx, t, c, second), StateScheduled)

	succeeds(t, c.OpenQueue(ctx, "link"))
	got(link.Submit(ctx, c, number{5}))(t)
}
