// The calling side of calls: one answer, an answer in parts, or one answer from every worker.

package hillock

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

const (
	callTimeMax = 24 * time.Hour // the broker's limit
	// A caller has no way to slow down one call. If this many bytes of its answers are unread, the call is cancelled.
	unreadAnswersMax = 64 << 20
	answerOverhead   = 128 // bytes that are counted for each unread answer
	// After a notice, the broker may extend a call that only Config.Timeout limits, and its next notice has to reach the client.
	noticeSlack = time.Second
)

// CallOptions are the options of a call. A nil pointer selects the defaults.
//
// Of the options that the task type was defined with, [WithRequire], [WithHeader], [WithTrace] and [WithFingerprint] also apply to calls.
type CallOptions struct {
	// Require is a predicate that the worker's parameters must satisfy, such as "vram_gb >= 40". Default: that of the task type.
	Require string
	// Wait makes the call wait for a worker if none matches. By default it fails at once with ErrNotDelivered.
	Wait bool
	// To sends the call to one worker from [Client.Directory]. You cannot combine it with Require or Wait.
	To Address
	// Headers are passed to the worker, in addition to those of the task type.
	Headers map[string]string
}

// Call runs the function now on a connected worker and returns its answer. Nothing is stored, and nothing is retried.
//
// The call ends with ctx, or after Config.Timeout if ctx has no deadline, and after 24 hours at the latest. The handler's context then ends
// too. If the error matches ErrNotSubmitted, the handler has not run. If it matches ErrOutcomeUnknown, it may have.
func (t *TaskType[In, Out]) Call(ctx context.Context, c *Client, in In, options *CallOptions) (out Out, err error) {
	err = t.call(ctx, c, in, options, wire.Call{}, func(ctx context.Context, a answer) error {
		return a.decode(ctx, c, &out)
	})
	return out, err
}

// Part is one item of a streamed answer.
type Part struct {
	ctx    context.Context
	client *Client
	answer answer
}

// Decode stores the item in the value that into points to. Call it before your callback returns.
func (p Part) Decode(into any) error { return p.answer.decode(p.ctx, p.client, into) }

// Stream is [TaskType.Call] for a function that yields items. It calls each for every item, in order, and then returns the final answer.
// That is the zero value if the function only yields. If each returns an error, the call is cancelled and Stream returns that error.
//
// The deadline applies to the whole stream. If each falls 64 MiB behind the worker, the call fails with ErrResourceExhausted.
func (t *TaskType[In, Out]) Stream(ctx context.Context, c *Client, in In, options *CallOptions, each func(Part) error) (Out, error) {
	var out Out
	err := t.call(ctx, c, in, options, wire.Call{Stream: true}, func(ctx context.Context, a answer) error {
		switch {
		case a.err == nil && a.more:
			return each(Part{ctx, c, a})
		case a.err == nil && len(a.body.data) == 0:
			return nil
		}
		return a.decode(ctx, c, &out)
	})
	return out, err
}

// Answer is one worker's answer to [TaskType.CallAll].
type Answer[Out any] struct {
	From   Address
	Output Out
	Err    error // why this worker has failed, or nil
}

// CallAll calls every matching worker, and returns their answers in the order of arrival. If no worker matches, it fails with
// ErrNotDelivered. If ctx ends or the connection is lost, it returns the answers so far with the error. Wait and To do not apply.
func (t *TaskType[In, Out]) CallAll(ctx context.Context, c *Client, in In, options *CallOptions) (answers []Answer[Out], err error) {
	err = t.call(ctx, c, in, options, wire.Call{All: true}, func(ctx context.Context, a answer) error {
		if a.err != nil && a.err.Code == ErrNotDelivered && a.from == (Address{}) {
			return a.err
		}
		one := Answer[Out]{From: a.from}
		one.Err = a.decode(ctx, c, &one.Output)
		answers = append(answers, one)
		return nil
	})
	return answers, err
}

// call completes and sends m, and passes each answer to each.
func (t *TaskType[In, Out]) call(ctx context.Context, c *Client, in In, options *CallOptions, m wire.Call,
	each func(context.Context, answer) error) error {
	o := orZero(options)
	direct := o.To != Address{}
	if direct && (o.Wait || o.Require != "" || m.All) || o.Wait && m.All {
		return newError(ErrInvalidInput, "cannot call %q: To excludes Require and Wait, and CallAll excludes To and Wait", t.name).
			withOutcome(false)
	}
	defaults, err := t.optionsFor(in, nil)
	if err != nil {
		return err
	}
	m.Session, m.Entry, m.Wait = o.To.Session, o.To.Entry, o.Wait
	if !direct {
		if m.Service, m.Where = t.name, o.Require; m.Where == "" {
			m.Where = defaults.head.Requirements
		}
	}
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	body, err := c.encodeAndPack(ctx, encodeArguments, in)
	if err != nil {
		return err
	}
	head := wire.EventHead{Type: t.name, Payload: body.kind, Trace: defaults.head.Trace, Fingerprint: defaults.head.Fingerprint}
	m.Head, m.Sizes = c.encodeEventHead(ctx, head, defaults.head.Headers, o.Headers), []uint32{uint32(len(body.data))}
	if err := checkMeta("the name, predicate and headers of a call", len(m.Head)+len(m.Where)); err != nil {
		return err
	}
	defer lendSlot(ctx, t.name, false)()
	return c.calls.run(ctx, &m, body.data, each)
}

// encodeEventHead adds the trace of ctx and the headers to the head of a call or an event. The map overrides the list.
func (c *Client) encodeEventHead(ctx context.Context, head wire.EventHead, list []wire.Header, headers map[string]string) []byte {
	for name, value := range headers {
		head.Headers = append(head.Headers, wire.Header{Name: name, Value: value})
	}
	add := func(header wire.Header) {
		if !slices.ContainsFunc(head.Headers, func(h wire.Header) bool { return h.Name == header.Name }) {
			head.Headers = append(head.Headers, header)
		}
	}
	for _, header := range list {
		add(header)
	}
	if head.Trace == "" {
		var state string
		if head.Trace, state = traceOf(ctx, c.config.InjectTrace); state != "" && len(head.Headers) < headersMax {
			add(wire.Header{Name: traceStateHeader, Value: state})
		}
	}
	slices.SortFunc(head.Headers, func(a, b wire.Header) int { return strings.Compare(a.Name, b.Name) })
	return wire.Marshal(&head)
}

type answer struct {
	from Address
	body payload
	err  *Error
	more bool
}

func (a answer) decode(ctx context.Context, c *Client, into any) error {
	if a.err != nil {
		return a.err
	}
	return c.decodeValue(ctx, a.body, into)
}

// openCall is a call that its caller still waits for.
type openCall struct {
	news     wakeup
	deadline time.Time     // that the broker has got; it counts from the call's arrival there
	timer    *transitTimer // nil if its context has a deadline
	answers  []answer
	unread   int    // bytes in answers
	err      *Error // ends the call after the answers
}

// calls is the client's part for outgoing calls. Client.mu guards it.
type calls struct {
	c         *Client
	unreadMax int // unreadAnswersMax, except in a test
	last      uint64
	open      map[uint64]*openCall // those for which the broker still owes an answer
}

func newCalls(c *Client) *calls {
	p := &calls{c: c, unreadMax: unreadAnswersMax, open: map[uint64]*openCall{}}
	c.on[wire.FrameKindAnswer] = p.onAnswer
	c.onRefused[wire.FrameKindCall] = func(correlation uint32, m *wire.Error) {
		// The correlation has the low bits of the call's number.
		err := refusal(m.Code, m.Text, m.RetryAfterMs).because(m.Reason, m.Subject)
		p.fail(p.last-uint64(uint32(p.last)-correlation), err.withOutcome(false))
	}
	return p
}

func (p *calls) up(bool) {}
func (p *calls) flush()  {}

func (p *calls) down(err *Error) {
	for number := range p.open {
		p.fail(number, err.withOutcome(true))
	}
}

func (p *calls) fail(number uint64, err *Error) {
	if call := p.open[number]; call != nil {
		delete(p.open, number)
		call.err = err
		call.news.fire()
	}
}

func (p *calls) cancel(number uint64) {
	if p.open[number] != nil {
		p.c.send(wire.FrameKindCallCancel, 0, &wire.CallCancel{Calls: []uint64{number}})
	}
}

func (p *calls) onAnswer(f wire.Frame) error {
	rest := f.Payload
	m := f.Message.(*wire.Answer)
	for i, item := range m.Items {
		data, call := cutPayload(&rest, item.Size), p.open[item.Call]
		if call == nil {
			continue
		}
		if item.More == answerInTransit {
			if call.timer != nil {
				call.timer.restart(time.Now())
				call.timer.slack = noticeSlack
			}
			continue
		}
		if call.unread += len(data) + answerOverhead; call.unread > p.unreadMax {
			p.cancel(item.Call)
			p.fail(item.Call, newError(ErrResourceExhausted, "the answer arrives faster than it is read: %d MiB are waiting",
				p.unreadMax>>20).withOutcome(true))
			continue
		}
		a := answer{from: Address{item.Session, item.Entry}, body: payload{item.Payload, bytes.Clone(data)}, more: item.More != 0}
		if item.Code != wire.ErrorCodeOk {
			a.err = remoteError(Code(item.Code), data, item.AppCode).becauseOfItem(m.Causes, i)
			if a.from == (Address{}) {
				a.err = a.err.withOutcome(a.err.Code == ErrTimeout)
			} else if a.err.Code == ErrTimeout || a.err.Code == ErrNotDelivered {
				a.err = a.err.withOutcome(true)
			}
		}
		call.answers = append(call.answers, a)
		call.news.fire()
		if !a.more {
			delete(p.open, item.Call)
		}
	}
	return nil
}

// run sends one call and passes its answers to each. The caller does not hold Client.mu.
func (p *calls) run(ctx context.Context, m *wire.Call, data []byte, each func(context.Context, answer) error) error {
	call, err := p.send(ctx, m, data)
	if err != nil {
		return err.withOutcome(false)
	}
	defer func() {
		p.c.mu.Lock()
		defer p.c.mu.Unlock()
		p.cancel(m.First)
		delete(p.open, m.First)
	}()
	for {
		a, err := p.next(ctx, call)
		if err != nil {
			return err
		}
		if m.Wait && a.err != nil && a.err.Code == ErrUnavailable && a.from == (Address{}) { // returned before a move
			if call, err = p.send(ctx, m, data); err != nil {
				return err.withOutcome(false)
			}
			continue
		}
		if err := each(ctx, a); err != nil || !a.more {
			return err
		}
	}
}

func (p *calls) send(ctx context.Context, m *wire.Call, data []byte) (*openCall, *Error) {
	c := p.c
	c.mu.Lock()
	defer c.mu.Unlock()
	// A broker that moves its clients waits for the calls that this one is serving, and those may need further calls.
	held := func() bool {
		return c.move > wire.MoveStageCalls || (c.move == wire.MoveStageCalls && len(c.leases.calls) == 0)
	}
	if err := c.writableUnless(ctx, held); err != nil {
		return nil, err
	}
	if ctx.Err() != nil {
		return nil, c.interrupted(ctx, "the answer")
	}
	left := callTimeMax
	if deadline, ok := c.endOf(ctx); ok {
		left = min(max(time.Until(deadline), time.Millisecond), callTimeMax)
	}
	p.last++
	m.First, m.DeadlineMs = p.last, uint32(toMilliseconds(left))
	call := &openCall{news: newWakeup(), deadline: time.Now().Add(left), timer: c.timerOf(ctx)}
	m.DefaultDeadline = call.timer != nil
	p.open[m.First] = call
	c.send(wire.FrameKindCall, uint32(m.First), m, data)
	return call, nil
}

func (p *calls) next(ctx context.Context, call *openCall) (answer, *Error) {
	c := p.c
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.await(ctx, call.news, "the answer", func() bool { return ctx.Err() == nil && (len(call.answers) > 0 || call.err != nil) })
	if err != nil {
		return answer{}, err.withOutcome(true)
	}
	if len(call.answers) == 0 {
		return answer{}, call.err
	}
	a := call.answers[0]
	call.answers[0] = answer{}
	call.answers = call.answers[1:]
	call.unread -= len(a.body.data) + answerOverhead
	// The timers of the broker and the worker race with that of ctx. Whichever wins, the error must match context.DeadlineExceeded.
	deadline, ok := ctx.Deadline()
	if c.timerOf(ctx) != nil {
		deadline, ok = call.deadline, true
	}
	if ok && a.err != nil && a.err.Code == ErrTimeout && time.Until(deadline) < 100*time.Millisecond {
		c.timerOf(ctx).expire()
		return answer{}, c.await(ctx, call.news, "the answer", func() bool { return false }).withOutcome(true)
	}
	return a, nil
}
