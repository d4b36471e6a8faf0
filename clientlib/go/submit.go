// Task types, and submitting their tasks.

package hillock

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"hillock.invalid/hillock/internal/wire"
)

// TaskType names a kind of task, and carries the Go types of its input and output. Producers and workers share one value, which is
// usually a package-level variable. It holds no connection and is safe for concurrent use.
//
// Inputs and outputs are encoded with encoding/json, in the form that the libraries of other languages use. The fields of a struct
// input, or the keys of a map, are the function's named arguments. A caller can also pass the fields by position, in the order of
// their declaration. Any other input is a single positional argument. Use struct{} for no input or no output, Raw for bytes that
// are sent as they are, and Blob for content that is passed by reference.
//
// If the input has a method TaskOptions() []Option, each task gets the options that it returns, such as a flow key from its fields.
// They override the defaults of the type, and the options of Submit override them.
type TaskType[In, Out any] struct {
	name     string
	defaults []Option
	head     *head // for tasks without options or inherited values of their own; nil if it cannot be reused
	encode   func(In) (payload, error)
	derives  bool // In has TaskOptions
	borrows  bool // In is Raw, and encode returns the bytes of the caller, which are valid only until its method returns
}

type optionSource interface{ TaskOptions() []Option }

// Define returns the task type with this name, such as "mail.send". The options are the defaults of its tasks.
// A Python function has the name "APP.FUNCTION".
func Define[In, Out any](name string, defaults ...Option) *TaskType[In, Out] {
	t := &TaskType[In, Out]{name: name, defaults: slices.Clone(defaults), encode: encoderOf[In](encodeArguments)}
	if borrow, ok := any(borrowRaw).(func(In) (payload, error)); ok {
		t.encode, t.borrows = borrow, true
	}
	if _, t.derives = any(*new(In)).(optionSource); !t.derives {
		_, t.derives = any(new(In)).(optionSource)
	}
	if o, err := resolveOptions(defaults); err == nil && !o.timely {
		t.head, _ = newHead(name, o, inheritance{}) // Submit reports the error
	}
	return t
}

func borrowRaw(v Raw) (payload, error) { return payload{data: v}, nil }

// Name returns the name of the type.
func (t *TaskType[In, Out]) Name() string { return t.name }

// With returns the same type with further defaults. That is faster than passing the same options to each Submit.
func (t *TaskType[In, Out]) With(options ...Option) *TaskType[In, Out] {
	return Define[In, Out](t.name, append(slices.Clip(t.defaults), options...)...)
}

// Task returns a handle for an existing task of this type, for example one that another process has submitted.
func (t *TaskType[In, Out]) Task(c *Client, id uint64) Task[Out] {
	return Task[Out]{ID: id, client: c, name: t.name}
}

// Submit creates a task, and returns once the broker has stored it durably. Concurrent calls share frames and disk writes.
//
// While the broker is unreachable or the queue is full, it keeps trying until ctx ends, or for Config.Timeout if ctx has no deadline.
// A reconnect never creates a second task. An error matches either ErrNotSubmitted or ErrOutcomeUnknown.
func (t *TaskType[In, Out]) Submit(ctx context.Context, c *Client, input In, options ...Option) (Task[Out], error) {
	tasks, err := t.SubmitMany(ctx, c, []In{input}, options...)
	return tasks[0], err
}

// SubmitMany creates one task for each input, in as few frames as possible, and returns the tasks in the same order.
//
// It is not atomic. If some submissions fail, their tasks have the ID 0 and the others exist. The error is then that of the first
// submission whose outcome is unknown, or else that of the first one that has failed.
func (t *TaskType[In, Out]) SubmitMany(ctx context.Context, c *Client, inputs []In, options ...Option) ([]Task[Out], error) {
	tasks, list := make([]Task[Out], len(inputs)), make([]submission, len(inputs))
	if err := t.prepare(ctx, c, inputs, options, list); err != nil {
		return tasks, asError(err, ErrInvalidInput).withOutcome(false)
	}
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	var group submissionGroup
	c.mu.Lock()
	c.producer.watch(ctx, &group)
	c.producer.offer(ctx, &group, list)
	c.producer.wait(ctx, &group, list)
	c.mu.Unlock()
	var err error
	for i := range list {
		s := &list[i]
		tasks[i] = t.Task(c, s.id)
		if s.err != nil && (err == nil || (s.err.outcome == ErrOutcomeUnknown && !errors.Is(err, ErrOutcomeUnknown))) {
			err = s.err
		}
	}
	return tasks, err
}

// Pending is a submission that the broker may not have confirmed yet.
type Pending[Out any] struct {
	client *Client
	group  submissionGroup
	list   [1]submission
}

// SubmitAsync queues a task for submission and returns without waiting for the confirm, so one goroutine can keep many submissions
// in flight. It blocks only for an input above 256 KiB, or while Config.MaxPending submissions are unconfirmed.
//
// The submission continues after ctx has ended. To learn its outcome, call Pending.Wait or Client.Flush.
func (t *TaskType[In, Out]) SubmitAsync(ctx context.Context, c *Client, input In, options ...Option) (*Pending[Out], error) {
	p := &Pending[Out]{client: c, group: submissionGroup{async: true}}
	if err := t.prepare(ctx, c, []In{input}, options, p.list[:]); err != nil {
		return nil, asError(err, ErrInvalidInput).withOutcome(false)
	}
	s := &p.list[0]
	if t.borrows && s.content != nil {
		*s.content = bytes.Clone(*s.content)
	} else if t.borrows && len(s.data) > smallPayload {
		s.data = bytes.Clone(s.data)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.producer.offer(ctx, &p.group, p.list[:]); err != nil {
		return nil, err
	}
	if t.borrows && len(s.data) <= smallPayload {
		c.producer.copySmall(s)
	}
	return p, nil
}

// Wait returns the task once the broker has stored it durably. If ctx ends first, the submission fails as for Submit.
func (p *Pending[Out]) Wait(ctx context.Context) (Task[Out], error) {
	c, s := p.client, &p.list[0]
	c.mu.Lock()
	c.producer.wait(ctx, &p.group, p.list[:])
	c.mu.Unlock()
	task := Task[Out]{ID: s.id, client: c, name: s.head.fields.Type}
	if s.err != nil {
		return task, s.err
	}
	return task, nil
}

// prepare fills in the head and the payload of each submission.
func (t *TaskType[In, Out]) prepare(ctx context.Context, c *Client, inputs []In, options []Option, list []submission) error {
	from, failure := c.inheritanceOf(ctx)
	if failure != nil {
		return failure
	}
	shared, err := t.head, error(nil)
	if shared == nil || len(options) > 0 || from != (inheritance{}) {
		if shared, err = t.newHead(from, nil, options); err != nil {
			return err
		}
	}
	if len(inputs) > 1 && shared.identifies() {
		return newError(ErrInvalidInput, "the tasks of SubmitMany cannot share an idempotency key, a deduplication key or WithAfterGroup")
	}
	for i, input := range inputs {
		s := &list[i]
		if s.head = shared; t.derives {
			if s.head, err = t.newHead(from, optionsOf(input), options); err != nil {
				return err
			}
		}
		plain, err := t.encode(input)
		if err != nil {
			return err
		}
		packed, err := c.packInput(ctx, plain)
		if err != nil {
			return err
		}
		if s.data = packed.data; packed.kind == wire.PayloadKindBlob {
			if s.head = s.head.forBlob(); plain.kind == wire.PayloadKindInline {
				content := plain.data
				s.content = &content
			}
		}
	}
	return nil
}

// packInput uploads a large input. That may wait behind other uploads for long, so only an outage counts against Config.Timeout.
func (c *Client) packInput(ctx context.Context, input payload) (payload, error) {
	if int64(len(input.data)) > c.taskInlineMax.Load() {
		limited, cancel := c.withOutageLimit(ctx)
		defer cancel()
		ctx = limited
	}
	return c.packAbove(ctx, input, &c.taskInlineMax)
}

func optionsOf[In any](input In) []Option {
	if source, ok := any(input).(optionSource); ok {
		return source.TaskOptions()
	}
	return any(&input).(optionSource).TaskOptions()
}

func (t *TaskType[In, Out]) newHead(from inheritance, derived, options []Option) (*head, error) {
	o, err := resolveOptions(t.defaults, derived, options)
	if err != nil {
		return nil, err
	}
	return newHead(t.name, o, from)
}
