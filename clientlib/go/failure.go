// What happens to a task whose handler returns an error or panics.
//
// Job.Attempt counts deliveries, including those that were given back. Only the broker knows how many attempts have failed, so a
// retry policy asks it. It never asks for a task that succeeds at its first delivery.

package hillock

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"strings"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

func marked(code Code, err error, delay time.Duration) error {
	if err == nil {
		return nil
	}
	return &Error{Code: code, Message: err.Error(), RetryAfter: delay, cause: err}
}

// Permanent marks a handler's error as one that a retry cannot fix. The task becomes a dead letter at once. It returns nil for nil.
func Permanent(err error) error { return marked(ErrPermanent, err, 0) }

// InvalidInput marks a handler's error as the submitter's fault. The task ends as failed, and is neither retried nor kept as a dead
// letter. It returns nil for nil.
func InvalidInput(err error) error { return marked(ErrInvalidInput, err, 0) }

// RetryAfter marks a handler's error as temporary. The task loses an attempt, and is retried after the delay instead of the usual
// backoff. It returns nil for nil.
func RetryAfter(err error, delay time.Duration) error { return marked(ErrTransient, err, delay) }

// Snooze returns an error that puts the task back in its queue for the delay, without using an attempt. The delay is at most 49 days.
// A call fails with ErrTransient instead.
func Snooze(delay time.Duration) error {
	return &Error{Code: ErrTransient, Message: fmt.Sprint("try again in ", delay), RetryAfter: delay, origin: fromSnooze}
}

// RateLimited is like Snooze, and also pauses the task's flow key for all workers, or the whole queue if the task has no flow key.
// Return it when an API answers with HTTP status 429. A pause lasts at most one day.
func RateLimited(delay time.Duration) error {
	return &Error{Code: ErrTransient, Message: fmt.Sprint("rate limited for ", delay), RetryAfter: delay, origin: fromRateLimit}
}

// panicError must be called by the deferred function that has recovered, so that the stack still shows the panic.
func panicError(value any) error {
	stack := string(debug.Stack())
	if _, below, found := strings.Cut(stack, "\npanic("); found {
		stack = "panic(" + below
	}
	cause, _ := value.(error)
	return &Error{Code: ErrInternal, Message: fmt.Sprint("panic: ", value), ExceptionClass: "panic", Traceback: stack, cause: cause}
}

// failure is a handler's error as plain data, so that reporting it runs no code of the application.
type failure struct {
	code         Code
	message      string
	class, stack string
	appCode      uint32
	delay        time.Duration
	putBack      bool // it uses no attempt
	pauseKey     bool
	suspect      bool           // the task may have made its whole batch fail
	reject       bool           // the task becomes a dead letter
	cause        wire.ItemCause // without its Item
}

func (c Code) retried() bool {
	return c == ErrTransient || c == ErrTimeout || c == ErrResourceExhausted || c == ErrInternal
}

// lasting reports whether a task that fails with this code is not retried.
func (c Code) lasting() bool {
	return c == ErrPermanent || c == ErrSecurity || c == ErrDependency || c == ErrInvalidInput || c == ErrIntegrityMismatch
}

// causeOf finds the step or the child whose error err is, or wraps.
func causeOf(err error) wire.ItemCause {
	if step := (*StepError)(nil); errors.As(err, &step) {
		return wire.ItemCause{Reason: "step_failed", Subject: step.Step}
	}

	// Permanent and its sisters wrap an *Error in another one.
	for e := (*Error)(nil); errors.As(err, &e); err = e.cause {
		if e.blamed {
			return wire.ItemCause{Reason: e.Reason, Subject: e.Subject}
		}
	}
	return wire.ItemCause{}
}

// classify returns nil for nil. The error of a nested task or call keeps its text, but never passes for the handler's own class.
func classify(err error) *failure {
	if err == nil {
		return nil
	}
	f := &failure{code: ErrInternal, message: err.Error(), cause: causeOf(err)}
	var e *Error
	var step *StepError
	hasError := errors.As(err, &e)
	if errors.As(err, &step) && (!hasError || e.origin == fromLibrary || e.origin == fromJournal) {
		f.code, f.reject = step.Code, true
		return f
	}
	if !hasError {
		errors.As(err, &f.code)
		return f
	}
	if e.origin == fromJournal {
		f.code = ErrDependency
		return f
	}
	if e.origin == fromLibrary {
		if e.Code.lasting() {
			f.code, f.message, f.appCode = ErrDependency, "an inner call or task failed: "+f.message, e.AppCode
		}
		return f
	}
	if err == error(e) {
		f.message = e.Message
	}
	f.code, f.appCode, f.delay, f.class, f.stack = orDefault(e.Code, ErrInternal), e.AppCode, e.RetryAfter, e.ExceptionClass, e.Traceback
	f.reject, f.pauseKey = e.origin == fromCodec, e.origin == fromRateLimit
	if f.putBack = f.pauseKey || e.origin == fromSnooze; f.putBack {
		f.delay = max(f.delay, time.Millisecond)
	}
	return f
}

// normalize moves a code that is no class of a task's failure into the text.
func (f *failure) normalize() {
	if !f.code.retried() && !f.code.lasting() {
		f.code, f.message = ErrInternal, (&Error{Code: f.code, Message: f.message}).Error()
	}
}

// text is the failure for the broker. remoteError takes it apart again.
func (f *failure) text() []byte {
	message := strings.ReplaceAll(f.message, detailsMark, detailsMark[1:])
	if f.class == "" {
		return []byte(clip(message, textMax))
	}

	details := detailsMark + clip(f.class, 200) + "\n" + f.stack
	return []byte(clip(clip(message, max(textMax-len(details), 1024))+details, textMax))
}

func (j *Job) logAttributes(more ...any) []any {
	return append([]any{"type", j.Type(), "task", j.ID(), "attempt", j.Attempt()}, more...)
}

// attemptLimit returns the attempts that this worker has to enforce, or 0 if the broker does.
func (h *handler) attemptLimit(job *Job) int {
	if job.IsCall() || job.from.head.MaxAttempts != 0 {
		return 0
	}
	return h.maxAttempts
}

// history is the earlier attempts of a task.
type history struct {
	failures    int
	lastAllowed bool // the broker would make the task a dead letter at the next Fail
	last        string
}

// historyOf asks the broker, for as long as the job is not stopped. Without the permission to ask, it counts deliveries.
// The deliveries of a task with steps include its wake-ups, so they are never counted, and the queue's limit applies instead.
func (h *handler) historyOf(job *Job) history {
	c := h.w.c
	info, err := c.showTask(job.Context(), job.ID())
	for err != nil {
		code := asError(err, ErrInternal).Code
		if !(code.temporary() || code == ErrNetwork || code == ErrTimeout) || !sleep(job.Context(), 200*time.Millisecond) {
			if job.hasJournal() {
				return history{}
			}
			if code == ErrPermission {
				h.warnOnce.Do(func() {
					c.log.Warn(`hillock: the retry policy counts deliveries, because this worker lacks the permission "see"`, "type", h.name)
				})
			}
			return history{failures: job.Attempt() - 1}
		}
		info, err = c.showTask(job.Context(), job.ID())
	}
	past := history{failures: int(info.Failed), lastAllowed: info.MaxAttempts > 0 && info.MaxAttempts <= info.Failed+1}
	var last wire.AttemptInfo
	if len(info.Attempts) > 0 {
		last = info.Attempts[len(info.Attempts)-1]
	}
	past.last, _, _ = strings.Cut(last.Text, detailsMark)
	// Failures beyond the queue's limit are reported as Release, so they show only as deliveries.
	if past.lastAllowed && h.attemptLimit(job) > int(info.MaxAttempts) {
		if past.lastAllowed = !job.hasJournal(); past.lastAllowed {
			past.failures += max(job.Attempt()-int(last.Attempt)-1, 0)
		}
	}
	return past
}

// needsHistory reports whether the task may be at or beyond its last attempt, under a limit that this worker enforces.
func (h *handler) needsHistory(job *Job) bool {
	limit := h.attemptLimit(job)
	if limit <= 1 {
		return limit == 1 && job.Attempt() > 1
	}
	return job.Attempt() >= limit || (job.from.last && !job.from.once)
}

// admit fails a task that has no attempts left. A crash or a time limit uses an attempt without passing through decide.
// It also notes what decide would do with a failure, for Job.LastAttempt.
func (h *handler) admit(job *Job) {
	limit, past := h.attemptLimit(job), h.historyOf(job)
	job.lastOfWorker, job.outlastsQueue = past.failures+1 >= limit, past.lastAllowed
	if past.last != "" && past.failures >= limit {
		message := fmt.Sprintf("no attempts are left of %d; the last failure: %s", limit, past.last)
		job.failure = &failure{code: ErrInternal, message: message, reject: true}
	}
}

// decide applies the retry policy to a job's failure, and logs it. It is called without Client.mu.
func (h *handler) decide(job *Job) {
	f, limit := job.failure, h.attemptLimit(job)
	if f.putBack || (job.stopped.Load() != nil && f.stack == "") {
		return
	}
	if !job.IsCall() {
		f.normalize()
	}
	if !job.IsCall() && f.code.retried() && !f.reject {
		var past history
		if limit > 1 || (h.backoff != nil && job.Attempt() > 1) {
			past = h.historyOf(job)
		}
		f.reject = limit > 0 && past.failures+1 >= limit
		f.putBack = !f.reject && limit > 0 && past.lastAllowed && !job.from.once
		if f.delay <= 0 && h.backoff != nil {
			f.delay = max(h.backoff(past.failures+1), time.Millisecond)
		} else if f.delay <= 0 && f.putBack {
			f.delay = ExponentialBackoff(time.Second, 10*time.Minute)(past.failures + 1)
		}
	}
	message, level := "hillock: task failed", slog.LevelError
	if job.IsCall() {
		message = "hillock: call failed"
	}
	if f.code != ErrInternal && !f.reject && (job.IsCall() || f.code.retried()) {
		level = slog.LevelWarn
	}
	attributes := job.logAttributes("error", f.message, "code", f.code.Error())
	if f.stack != "" {
		attributes = append(attributes, "stack", f.stack)
	}
	h.w.c.log.Log(job.Context(), level, message, attributes...)
}

// finalReport returns the outcome of a job whose handler has returned.
func (j *Job) finalReport() report {
	f := j.failure
	switch {
	case f == nil:
		r := report{ReportItem: wire.ReportItem{Verb: wire.ReportVerbComplete, Flags: uint8(j.outputKind) << 1}, data: j.output}
		if (j.from.stream || (j.rare != nil && j.rare.yields > 0)) && string(r.data) == "null" {
			r.data = nil // a reader of the stream would take it for one more item
		}
		if j.rare != nil && j.rare.yield != nil {
			r.Flags, r.DelayMs = r.Flags|wire.ReportFlagDelay, j.rare.yields
		}
		return r
	case j.stopped.Load() != nil:
		return j.interruption()
	case f.putBack && !j.IsCall():
		r := withDelay(wire.ReportVerbRelease, f.delay)
		if f.pauseKey && j.client().hasFlow() {
			r.Flags |= wire.ReportFlagPauseKey
		}
		return r
	}
	r := withDelay(wire.ReportVerbFail, f.delay)
	if f.reject {
		r = withDelay(wire.ReportVerbReject, 0)
	}
	r.Class, r.AppCode, r.data = uint16(f.code), f.appCode, f.text()
	if f.cause.Reason != "" {
		r.cause = &f.cause
	}
	return r
}

// interruption returns the outcome of a job that was stopped before it had finished.
func (j *Job) interruption() report {
	switch {
	case j.IsCall():
		return report{ReportItem: wire.ReportItem{Class: uint16(ErrNotDelivered)}, data: []byte(errStopping.Message)}
	case j.stopped.Load() == errJobCancelled:
		return withDelay(wire.ReportVerbCancelled, 0)
	case j.stopped.Load() == errSuspended:
		return *j.steps.Load().suspension.Load()
	case j.from.once && j.started:
		text := "its worker stopped, and an at-most-once task is not delivered again"
		return report{ReportItem: wire.ReportItem{Verb: wire.ReportVerbFail, Class: uint16(ErrPermanent)}, data: []byte(text)}
	case j.rare != nil && j.rare.unanswered: // it has not run
		return report{ReportItem: wire.ReportItem{Verb: wire.ReportVerbRelease, Flags: wire.ReportFlagAwait}}
	}
	return withDelay(wire.ReportVerbRelease, 0)
}

// pauseKey follows RateLimited. It gives back the waiting tasks that the pause covers, because they would start during it.
func (l *leases) pauseKey(job *Job) {
	limited := false
	job.each(func(task *Job) { limited = limited || (task.failure != nil && task.failure.pauseKey) })
	if !limited || job.IsCall() {
		return
	}
	if !l.c.hasFlow() {
		l.c.warn("hillock: this broker is too old to pause a flow key, so RateLimited delays only its own task", "type", job.Type())
		return
	}
	for _, other := range l.tasks.all() {
		if other.waiting && other.Queue() == job.Queue() && (job.FlowKey() == "" || job.FlowKey() == other.FlowKey()) {
			l.settle(other, withDelay(wire.ReportVerbRelease, 0))
			if b := other.from.handler.batches; b != nil {
				b.acquit(other)
			}
		}
	}
}
