// Durable steps: the functions that run code, sleep, and receive messages.

package hillock

import (
	"context"
	"errors"
	"fmt"
	"math"
	"reflect"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

// ErrSuspended is the error of a step that has to wait, and of every later step of that delivery. Return it from the handler, which
// runs again from the top when the wait is over. The job's context ends too, and the worker ignores what the handler returns.
var ErrSuspended = errors.New("the task is suspended until its wait is over")

// StepError is the final failure of a Step. It is stored, so it is the same in every replay, and does not wrap the original error.
// If a handler returns it, the task becomes a dead letter without a retry.
type StepError struct {
	Step     string // the name of the step
	Code     Code   // the class of the last error, such as ErrPermanent; ErrInternal for an error without a class
	Message  string // the text of the last error
	Attempts int

	// ExceptionClass is the type of the last error as %T prints it, such as "*bank.DeclinedError", or "panic". The wrappers of fmt,
	// errors and this package are skipped, so it is empty for a value of errors.New. Other languages store the class of their exception.
	ExceptionClass string

	// Traceback is the stack trace of a panic, or of another language's exception.
	Traceback string
}

// Error returns the name of the step and the text of its last error.
func (e *StepError) Error() string {
	return fmt.Sprintf("step %q failed in attempt %d: %s", e.Step, e.Attempts, e.Message)
}

// Is matches the error's Code.
func (e *StepError) Is(target error) bool { return target == error(e.Code) }

// StepOption is a setting of one Step.
type StepOption func(*stepOptions)

type stepOptions struct {
	maxAttempts int
	backoff     func(failures int) time.Duration
	timeout     time.Duration
}

// StepMaxAttempts sets the number of failed attempts after which the step's failure is final, from 1 to 65,535. Default: 5.
func StepMaxAttempts(attempts int) StepOption {
	return func(o *stepOptions) { o.maxAttempts = attempts }
}

// StepBackoff sets the pause before the next attempt, after that many failed attempts. RetryAfter overrides it.
// Default: 1 s, doubling up to 5 minutes.
func StepBackoff(backoff func(failures int) time.Duration) StepOption {
	return func(o *stepOptions) { o.backoff = backoff }
}

// StepTimeout ends the context of each attempt after d. If the function then returns an error, the attempt fails with ErrTimeout, and is
// retried like any other. Step always waits for the function, and keeps a value that comes late. A negative d has already passed.
// Default: 0, which is no limit.
func StepTimeout(d time.Duration) StepOption {
	return func(o *stepOptions) { o.timeout = d }
}

func defaultStepBackoff(failures int) time.Duration {
	return min(time.Second<<min(failures-1, 9), 5*time.Minute)
}

// Step runs fn and stores its value, encoded like an output. When the handler runs again, after a crash, a retry or a suspension, Step
// returns that value without running fn. It returns the decoded value the first time too.
//
// The name identifies the step within its task, so use each name once. It has 1 to 200 bytes and no control character.
// Steps can run in parallel goroutines, but fn cannot contain steps. fn can run more than once: see Job.StepKey.
//
// An error of fn has the same meaning as that of a handler, except that RateLimited only snoozes. The final failure is a *StepError.
// If ctx ends first, Step stores no failure, and a replay runs fn again.
//
// Every kind of step can also return ErrSuspended, or an error that matches ErrCancelled. After the task has been cancelled, running
// attempts finish, and the next step of each goroutine returns the latter. Use Job.Compensation for the steps that undo the work.
// Without it, the steps that follow a cancellation run as usual. If the cancelled step had followed a failure, it may have been a refund.
// The task then becomes a dead letter, so that you can finish it with a retry.
func Step[T any](ctx context.Context, job *Job, name string, fn func(context.Context) (T, error), options ...StepOption) (T, error) {
	o := stepOptions{maxAttempts: 5}
	for _, option := range options {
		if option != nil {
			option(&o)
		}
	}
	if o.backoff == nil {
		o.backoff = defaultStepBackoff
	}
	var none T
	s, outcome, err := job.step(ctx, wire.StepKindRun, name, func(s *steps, state *stepState) error {
		if fn == nil || o.maxAttempts < 1 || o.maxAttempts > math.MaxUint16 {
			return s.misuse(name, "it needs a function, and StepMaxAttempts must be from 1 to %d", math.MaxUint16)
		}
		return s.run(ctx, state, o, func(ctx context.Context) (any, error) { return fn(ctx) })
	})
	if err != nil {
		return none, err
	}
	if outcome.State != wire.TaskStateDone {
		last := remoteError(Code(outcome.Code), outcome.Value, 0)
		return none, s.failure(ctx, name, &StepError{Step: name, Code: last.Code, Message: last.Message, Attempts: int(outcome.Attempt),
			ExceptionClass: last.ExceptionClass, Traceback: last.Traceback})
	}

	value, err := decodeStep[T](s, name, "its value", outcome)
	if err != nil {
		return none, s.failure(ctx, name, s.unfitValue(err))
	}
	return value, nil
}

// unfitValue ends the steps of a handler that marks its compensation, because the step has succeeded and must not be undone. Other
// handlers may rely on ignoring the error. It is called without s.mu.
func (s *steps) unfitValue(err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.marked {
		return s.refuse(err)
	}
	return err
}

// run makes attempts until the step has an outcome.
func (s *steps) run(ctx context.Context, state *stepState, o stepOptions, fn func(context.Context) (any, error)) error {
	if err := s.start(state); err != nil {
		return err
	}
	for state.outcome == nil {
		if state.scheduled > 0 {
			if err := s.wait(ctx, &stepWait{state: state}); err != nil || state.outcome != nil {
				return err
			}
		}
		if err := s.awaitUnreached(ctx, state); err != nil || state.outcome != nil {
			return err
		}
		if err := s.admitAttempt(ctx, state); err != nil || state.outcome != nil {
			return err
		}
		if ctx.Err() != nil {
			return s.interrupted(ctx, state)
		}
		var entry wire.Step
		attempt := state.failures + 1
		s.unstoredAttempts++
		s.whileRunning(state.name, func() { entry = s.attempt(ctx, state.name, attempt, o, fn) })
		s.noteAttemptEnded(state)
		if entry.State != wire.TaskStateDone && (ctx.Err() != nil || s.refusal() != nil) { // the failure is not the step's own
			return s.interrupted(ctx, state)
		}
		if err := s.store(state, entry); err != nil {
			return err
		}
		s.unstoredAttempts--
	}
	return nil
}

// attempt runs fn once, and returns the entry for its outcome. It is called without s.mu.
func (s *steps) attempt(ctx context.Context, name string, attempt int, o stepOptions, fn func(context.Context) (any, error)) wire.Step {
	began := time.Now()
	value, err := callWithTimeout(context.WithValue(ctx, insideStepKey{}, s), o.timeout, fn)
	entry := stepEntry(wire.TaskStateDone, 0)
	entry.Attempt, entry.DurationMs = uint16(attempt), uint32(min(time.Since(began).Milliseconds(), math.MaxUint32))
	f := classify(err)
	if f == nil {
		entry.Payload, entry.Value = value.kind, value.data
		return entry
	}
	f.normalize()
	entry.State, entry.Code, entry.Value = wire.TaskStateFailed, wire.ErrorCode(f.code), f.text()
	if f.putBack {
		entry.State, entry.Ref, entry.Attempt = wire.TaskStateScheduled, toMilliseconds(f.delay), uint16(attempt-1)
		return entry
	}
	if f.code.retried() && !f.reject && attempt < o.maxAttempts {
		if f.delay <= 0 {
			f.delay = o.backoff(attempt)
		}
		entry.State, entry.Ref = wire.TaskStateScheduled, toMilliseconds(f.delay)
	} else if f.class == "" {
		f.class = errorClass(err)
		entry.Value = f.text()
	}
	if s.client != nil && ctx.Err() == nil {
		attributes := s.job.logAttributes("step", name, "step_attempt", attempt, "error", f.message, "code", f.code.Error())
		if f.stack != "" {
			attributes = append(attributes, "stack", f.stack)
		}
		s.client.log.WarnContext(ctx, "hillock: step failed", attributes...)
	}
	return entry
}

// errorClass returns the first type in the tree of err that says more than a text does, or "".
func errorClass(err error) string {
	kind := reflect.TypeOf(err)
	if kind == nil {
		return ""
	}
	if kind.Kind() == reflect.Pointer {
		kind = kind.Elem()
	}

	isPlain := kind.PkgPath() == "errors" || kind.PkgPath() == "fmt" || kind == reflect.TypeOf(Error{}) || kind == reflect.TypeOf(ErrInternal)
	if !isPlain {
		return fmt.Sprintf("%T", err)
	}

	causes := []error{errors.Unwrap(err)}
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		causes = joined.Unwrap()
	}
	for _, cause := range causes {
		if class := errorClass(cause); class != "" {
			return class
		}
	}
	return ""
}

func callWithTimeout(ctx context.Context, timeout time.Duration, fn func(context.Context) (any, error)) (payload, error) {
	if timeout == 0 {
		return callStepFunction(ctx, fn)
	}

	deadline := time.Now().Add(timeout)
	limited, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	value, err := callStepFunction(limited, fn)

	// The function may notice the deadline before its context does, as when it has given the deadline to a socket.
	if err != nil && !time.Now().Before(deadline) {
		err = &Error{Code: ErrTimeout, Message: fmt.Sprintf("the attempt has exceeded its timeout of %s: %v", timeout, err)}
	}
	return value, err
}

// callStepFunction returns the encoded value of fn. insideStep looks for its frame on the stack.
func callStepFunction(ctx context.Context, fn func(context.Context) (any, error)) (p payload, err error) {
	defer func() {
		if value := recover(); value != nil {
			err = panicError(value)
		}
	}()
	value, err := fn(ctx)
	if err != nil {
		return p, err
	}
	if p, err = encodeValue(value); err != nil {
		return p, misfit("%s", asError(err, ErrInvalidInput).Message)
	}
	return p, nil
}

// Sleep is a step that ends after d, counted from its first call. If a second or more is left, it returns ErrSuspended, and the task
// waits without a worker. A negative d counts as 0. See Step for the name and the other errors.
func Sleep(ctx context.Context, job *Job, name string, d time.Duration) error {
	_, _, err := job.step(ctx, wire.StepKindSleep, name, func(s *steps, state *stepState) error {
		first := stepEntry(wire.TaskStateScheduled, toMilliseconds(d))
		if err := s.wait(ctx, &stepWait{state: state, first: first}); err != nil || state.outcome != nil {
			return err
		}
		return s.store(state, stepEntry(wire.TaskStateDone, 0))
	})
	return err
}

// ReceiveOptions holds the settings of Receive.
type ReceiveOptions struct {
	// Topic is the topic of the message. Default: the name of the step.
	Topic string

	// Timeout limits the wait, counted from the first call. If it is negative, Receive does not wait. Default: no limit.
	Timeout time.Duration
}

// Receive is a step that takes the oldest message of a topic, even one that Task.Send or Client.Send has sent before the call.
// If there is none, it waits like Sleep. After the timeout, ok is false. options can be nil.
//
// A message that does not fit T is consumed, and the error matches ErrInvalidInput. If that ends the task, a redrive takes the next
// message. See Step for the name and the other errors.
func Receive[T any](ctx context.Context, job *Job, name string, options *ReceiveOptions) (message T, ok bool, err error) {
	return receiveMessage[T](ctx, job, name, 1, orZero(options))
}

// receiveMessage is one round of Receive. Each round after the first is a step of its own.
func receiveMessage[T any](ctx context.Context, job *Job, base string, round int, o ReceiveOptions) (message T, ok bool, err error) {
	name, topics := base, []string{orDefault(o.Topic, base)}
	if round > 1 {
		name = fmt.Sprintf("%s#%d", base, round)
	}
	nameMax := stepNameMax + len(name) - len(base)
	s, outcome, err := job.stepWithLimit(ctx, wire.StepKindReceive, name, nameMax, func(s *steps, state *stepState) error {
		if err := s.checkTopics(name, topics); err != nil {
			return err
		}
		entry := scheduledWithTimeout(o.Timeout)
		entry.Value = []byte(topics[0])
		arrived := func() bool {
			_, found := s.oldestMessage(topics)
			return found
		}
		if err := s.wait(ctx, &stepWait{state: state, topics: topics, first: entry, arrived: arrived}); err != nil || state.outcome != nil {
			return err
		}
		entry.State, entry.Ref = wire.TaskStateExpired, 0
		if number, found := s.oldestMessage(topics); found {
			entry.State, entry.Ref = wire.TaskStateDone, number
		}
		return s.store(state, entry)
	})
	if err != nil || outcome.State != wire.TaskStateDone {
		return message, false, err
	}
	if message, err = takenMessage[T](s, name, outcome); err == nil {
		return message, true, nil
	}

	s.mu.Lock()
	waitsAgain := s.states[name].redriven && s.refused == nil
	s.mu.Unlock()
	if waitsAgain {
		return receiveMessage[T](ctx, job, base, round+1, o)
	}
	return message, false, s.failure(ctx, name, err)
}

func (s *steps) checkTopics(name string, topics []string) error {
	for _, topic := range topics {
		if !validStepName(topic, topicMax) {
			return s.misuse(name, "its topic must have 1 to %d bytes and no control character", topicMax)
		}
	}
	return nil
}

// scheduledWithTimeout returns the first entry of a Receive or Race.
func scheduledWithTimeout(timeout time.Duration) wire.Step {
	if timeout == 0 {
		return stepEntry(wire.TaskStateScheduled, wire.NoDeadline)
	}
	return stepEntry(wire.TaskStateScheduled, toMilliseconds(timeout))
}

// takenMessage decodes the message that an outcome names. It is called without s.mu.
func takenMessage[T any](s *steps, name string, outcome *wire.Step) (message T, err error) {
	s.mu.Lock()
	taken := s.messages[outcome.Ref]
	if taken == nil {
		err = s.misuse(name, "its message is not in the journal")
	}
	s.mu.Unlock()

	if err != nil {
		return message, err
	}
	return decodeStep[T](s, name, "the message", taken)
}

// decodeStep decodes the value of an entry. It is called without s.mu.
func decodeStep[T any](s *steps, name, what string, entry *wire.Step) (value T, err error) {
	p := payload{entry.Payload, entry.Value}
	if _, wantsBlob := any(&value).(*Blob); s.client == nil && wantsBlob != (p.kind == wire.PayloadKindBlob) {
		return value, misfit("step %q: a TestWorker has no blob store", name)
	}
	err = persist(s.job.Context(), func() (err error) {
		value, err = decoderOf[T](unmarshalValue)(s.job.Context(), s.client, p)
		return err
	})
	if bad := (undecodable{}); errors.As(err, &bad) {
		unfit := misfit("step %q: cannot decode %s: %v", name, what, bad.error)
		if entry.Kind == wire.StepKindMessage {
			return *new(T), unfit.blame("message_undecodable", name)
		}
		if s.isDryRun {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.refuse(unfit)
		}
		return *new(T), unfit
	} else if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		return value, s.abort(name, err)
	}
	return value, nil
}
