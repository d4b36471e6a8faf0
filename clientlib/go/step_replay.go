// The steps of one delivery: what every kind of step does, and how steps decide the outcome of the handler.
//
//  1. A step returns only after its outcome is durable.
//  2. Once a step has been refused, all later ones are, and the handler's own outcome is ignored. So a handler that mistakes a suspension
//     or a lost lease for the failure of a step cannot act on that.
//  3. The journal is read and written with the job's context, never with that of a step, which a parallel branch may cancel.
//  4. steps.mu is taken before Client.mu. The methods of steps need it unless their comment says otherwise.

package hillock

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"

	"hillock.invalid/hillock/internal/wire"
)

const (
	stepNameMax = 200
	topicMax    = 255
	replyAgeMax = time.Second // after that time, the broker is asked before an attempt
)

// journal is where the entries of a task are stored: in the broker, or in a TestWorker. Its methods are called without steps.mu.
type journal interface {
	// read returns entries from the cursor on.
	read(cursor uint64) (journalPage, error)
	// record returns the number of arrivals once the entry is durable.
	record(entry wire.Step) (arrivals uint64, err error)
	// replace is record for a Continue. cursor is the number of entries that were read, and unread has the messages to keep of those.
	replace(entry wire.Step, cursor uint64, unread []uint64) (arrivals uint64, err error)
	// showRunning names the steps that are running, one on each line.
	showRunning(names string)
	// hasSteps2 reports whether the broker has that feature. It may be called with steps.mu.
	hasSteps2() bool
	// storesMarks reports whether the broker stores which steps are compensation. It may be called with steps.mu.
	storesMarks() bool
	// hasSteps4 reports whether the broker has that feature. It may be called with steps.mu.
	hasSteps4() bool
	// endsOrderly says that the delivery is about to fail or to put its task back, and has stored every attempt that it has started.
	endsOrderly()
	// warnOfUnreached tells operators that a new step starts although a finished one was not reached.
	warnOfUnreached(finished, starting string)
	// hasYielded reports whether any delivery of the task has yielded an item. It may be called with steps.mu.
	hasYielded() bool
	// stop ends the job's context.
	stop(cause *Error)
}

type journalPage struct {
	entries  []wire.Step
	more     bool   // further entries follow
	arrivals uint64 // in the whole journal
	cutOff   bool   // an earlier delivery may have ended in the middle of a step
	delivery deliveryFacts
}

// deliveryFacts is what a journal says about the delivery that reads it.
type deliveryFacts struct {
	cutOffForMarkers bool   // as journalPage.cutOff, but also in the last attempt, and not after an orderly end
	codeVersion      uint32 // of the handler that has started this round
	handBacks        int    // the deliveries in a row that have handed the task back to wait for newer code
	passStep         string // an operator lets this delivery go on without reaching it
}

type steps struct {
	job     *Job
	client  *Client // nil in a TestWorker
	journal journal
	now     func() time.Time

	isDryRun bool // the delivery only checks the handler against a saved journal, so no step may do its work

	reading sync.Mutex // held during a read, and taken before mu
	listing sync.Mutex // the same for list
	marking sync.Mutex // the same for the write of a version marker

	mu sync.Mutex
	journalIndex
	cursor  uint64
	loaded  bool         // the entries of earlier deliveries are in the index
	refused error        // why no step can run any more
	active  int          // calls of step functions that have not returned
	stored  int          // the entries that this delivery has added
	runs    []*stepState // the Run and Child steps that have started since the last failure was stored

	delivery         deliveryFacts
	unstoredAttempts int // of the Runs and Children that this delivery has started

	repliedAt time.Time // when the journal last told the number of arrivals

	continuing        bool // ContinueAsNew is in progress
	hasCalledContinue bool

	waits
	branches
	cancellation
	cutOff
	changedCode
	newerCode
	handOver
	runningSteps

	suspension atomic.Pointer[report]
}

func newSteps(job *Job, c *Client, j journal, now func() time.Time, late *lateTasks) *steps {
	return &steps{job: job, client: c, journal: j, now: now, journalIndex: newJournalIndex(), waits: newWaits(),
		branches: branches{late: late, unreached: map[*stepState]bool{}}, handOver: newHandOver(job)}
}

// openSteps creates the job's steps on first use.
func (j *Job) openSteps(name string) (*steps, error) {
	switch {
	case j == nil || j.from == nil:
		return nil, misfit("step %q: the job is nil; pass the job of the handler", name)
	case j.steps.Load() != nil:
	case j.detached():
		return nil, misfit("step %q: a job from NewTestJob has no journal; run the handler with a TestWorker", name)
	case j.IsCall() || j.from.handler.batches != nil:
		return nil, misfit("step %q: steps need a single task, and cannot run in a call or a batch handler", name)
	default:
		j.tell(func(*leases, *Job) {}) // reports the Start
		j.steps.CompareAndSwap(nil, newSteps(j, j.client(), &brokerJournal{job: j}, time.Now, &j.client().lateTasks))
	}
	return j.steps.Load(), nil
}

func validStepName(name string, most int) bool {
	return name != "" && len(name) <= most && !strings.ContainsFunc(name, unicode.IsControl)
}

// step returns the outcome of a step, unless that is Cancelled. If there is none yet, it calls perform with steps.mu held, which must
// store one or return an error.
func (j *Job) step(ctx context.Context, kind wire.StepKind, name string, perform func(*steps, *stepState) error) (
	*steps, *wire.Step, error) {
	return j.stepWithLimit(ctx, kind, name, stepNameMax, perform)
}

// stepWithLimit is step for a name of up to nameMax bytes.
func (j *Job) stepWithLimit(ctx context.Context, kind wire.StepKind, name string, nameMax int, perform func(*steps, *stepState) error) (
	*steps, *wire.Step, error) {
	s, err := j.openSteps(name)
	if err != nil {
		return nil, nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.enter(name); err != nil {
		return nil, nil, err
	}
	defer s.leave()

	followsFailure := s.gotFailure
	state, err := s.claim(ctx, kind, name, nameMax)
	if err != nil {
		return nil, nil, err
	}
	if err := s.advance(ctx, state, perform); err != nil {
		return nil, nil, err
	}

	if state.outcome.State == wire.TaskStateCancelled {
		return nil, nil, s.cancelled(ctx, state, followsFailure)
	}
	outcome := *state.outcome
	state.outcome.Value = nil // it can be large, and this delivery cannot ask for it again
	return s, &outcome, nil
}

// advance returns nil only if the step has an outcome.
func (s *steps) advance(ctx context.Context, state *stepState, perform func(*steps, *stepState) error) error {
	if state.outcome != nil {
		return nil
	}
	if s.isDryRun {
		return s.endDryRun(state.name)
	}
	if state.uncancellable && !s.journal.hasSteps4() {
		return s.abort(state.name, needsSteps4("Job.Uncancellable"))
	}

	if err := s.awaitOwedAttempt(ctx, state); err != nil {
		return err
	}
	if state.isNew {
		if err := s.awaitMarkers(ctx, state); err != nil {
			return err
		}
	}
	if err := s.admit(ctx, state); err != nil || state.outcome != nil {
		return err
	}

	// A step that only resumes its wait does not start. A Run starts later, when its backoff is over.
	if state.isNew || state.kind == wire.StepKindChild {
		if err := s.awaitUnreached(ctx, state); err != nil || state.outcome != nil {
			return err
		}
	} else if !state.hasAttempts() {
		if err := s.giveWay(ctx, state); err != nil || state.outcome != nil {
			return err
		}
	}
	if ctx.Err() != nil {
		return s.interrupted(ctx, state)
	}
	return perform(s, state)
}

// enter counts a call as active, unless it fails. leave must follow.
func (s *steps) enter(name string) error {
	if err := s.refusal(); err != nil {
		s.noteLateStep(name)
		return err
	}
	s.active++
	s.hasOverlap = s.hasOverlap || s.active > 1
	if s.active == 1 {
		s.groupFirst, s.groupLast = 0, 0
	}
	return nil
}

func (s *steps) leave() {
	s.active--
	s.moved()
	s.noteSuspendedCaller()
}

// admit returns nil when a step may go on, or has got the outcome Cancelled.
func (s *steps) admit(ctx context.Context, state *stepState) error {
	if err := s.pause(ctx, state); err != nil {
		return err
	}
	if s.mustCancel(state) {
		return s.store(state, stepEntry(wire.TaskStateCancelled, 0))
	}
	return nil
}

// admitAttempt is admit for the moment before the work of a Run or a Child.
func (s *steps) admitAttempt(ctx context.Context, state *stepState) error {
	if err := s.readIfStale(state.name); err != nil {
		return err
	}
	return s.admit(ctx, state)
}

// prepareCall refuses a call from the function of a step, and reads the journal.
func (s *steps) prepareCall(ctx context.Context, name string) error {
	if ctx.Value(insideStepKey{}) == s || (s.active > s.resting()+1 && insideStep()) {
		return s.misuse(name, "a step cannot run inside the function of another step")
	}
	return s.load(name)
}

// claim reserves the name for one call of this delivery.
func (s *steps) claim(ctx context.Context, kind wire.StepKind, name string, nameMax int) (*stepState, error) {
	if !validStepName(name, nameMax) {
		return nil, s.misuse(clip(name, stepNameMax), "a name must have 1 to %d bytes and no control character", stepNameMax)
	}
	if err := s.prepareCall(ctx, name); err != nil {
		return nil, err
	}
	state := s.states[name]
	switch {
	case state == nil:
		state = &stepState{name: name, kind: kind, isNew: true}
		s.states[name] = state
	case state.used:
		return nil, s.misuse(name, "the name is used twice; in a loop, add the index to it")
	case state.kind != kind:
		return nil, s.misuse(name, "it is stored with the kind %s, and now has the kind %s; %s",
			strings.ToLower(state.kind.String()), strings.ToLower(kind.String()), guardAdvice)
	}
	delete(s.unreached, state)
	s.reach(state)
	state.used, state.compensation = true, s.marked && ctx.Value(compensationKey{}) == s
	state.uncancellable = !state.compensation && ctx.Value(uncancellableKey{}) == s
	if state.hasAttempts() {
		state.followsMarker, s.isAfterTrueMarker = s.isAfterTrueMarker, false
	}
	return state, s.refusal()
}

// insideStepKey marks the context that the function of a Step gets.
type insideStepKey struct{}

// insideStep reports whether this goroutine runs the function of a Step, which may have passed on the handler's context instead of its own.
func insideStep() bool {
	wanted := runtime.FuncForPC(reflect.ValueOf(callStepFunction).Pointer()).Name()
	var callers [64]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers[:])])
	for {
		if frame, more := frames.Next(); frame.Function == wanted || !more {
			return frame.Function == wanted
		}
	}
}

func (s *steps) unlocked(do func()) {
	s.mu.Unlock()
	defer s.mu.Lock()
	do()
}

// load reads the entries of earlier deliveries, once.
func (s *steps) load(name string) error { return s.read(name, func() bool { return !s.loaded }) }

// readOn reads the entries that have come since the last read.
func (s *steps) readOn(name string) error {
	if err := s.read(name, func() bool { return s.refused == nil }); err != nil {
		return err
	}
	return s.refusal()
}

// readIfStale reads on if the last reply is old, because no signal announces a Cancel.
func (s *steps) readIfStale(name string) error {
	return s.read(name, func() bool { return s.refused == nil && s.now().Sub(s.repliedAt) > replyAgeMax })
}

// read reads to the end of the journal, if that is still needed once other reads have finished.
func (s *steps) read(name string, needed func() bool) error {
	if !needed() {
		return nil
	}
	s.unlocked(s.reading.Lock)
	defer s.reading.Unlock()
	for more, empty := needed(), 0; more; {
		var page journalPage
		var err error
		cursor, before := s.cursor, s.arrivals
		if s.unlocked(func() { page, err = s.journal.read(cursor) }); err != nil {
			return s.abort(name, err)
		}
		s.repliedAt = s.now()
		if page.cutOff && !s.loaded {
			s.mayBeCutOff, s.wasCutOff = true, true
		}
		if !s.loaded {
			s.delivery = page.delivery
		}
		for i := range page.entries {
			entry := &page.entries[i]
			if entry.Kind == wire.StepKindNone { // a start note, which has no number
				s.notedStep = entry.Name
				continue
			}

			if isArrival(entry) {
				s.addArrival(entry, s.cursor)
			} else if !s.loaded { // later ones are this delivery's own
				s.addEarlier(entry, s.now())
			}
			s.cursor++
		}
		if s.arrivals != before {
			s.wakeAll()
		}
		more = page.more || s.arrivals < page.arrivals
		if more && len(page.entries) == 0 { // only the reply that begins the steps is like that
			if empty++; empty > 1 {
				return s.abort(name, badReply("entries of the journal are missing"))
			}
		}
	}
	if !s.loaded {
		s.loaded = true
		s.listUnreached()
		s.listMarkers()
		s.lateBefore, s.wasLate = s.late.take(s.job.ID())
		for _, state := range s.states {
			if state.outcome == nil {
				s.unreached[state] = true
			} else if state.outcome.State == wire.TaskStateCancelled {
				s.hadCancelled = true
			}
		}
	}
	return nil
}

// label makes an entry one of this step.
func (s *steps) label(entry *wire.Step, state *stepState) {
	entry.Kind, entry.Name = state.kind, state.name
	if s.storesMark(state) {
		entry.Flags = wire.StepFlagCompensation
	} else if state.uncancellable {
		entry.Flags = wire.StepFlagUncancellable
	}
	s.hasStoredStep = s.hasStoredStep || !isMarker(state.name)
}

func (s *steps) storesMark(state *stepState) bool {
	return state.compensation && s.journal.storesMarks()
}

// store adds an entry of a step, and returns once it is durable. The index has it at once, so that no other step takes its message.
func (s *steps) store(state *stepState, entry wire.Step) (err error) {
	s.label(&entry, state)
	s.add(state, &entry, s.now())
	s.noteOutcome(state)
	if entry.State == wire.TaskStateFailed || entry.State == wire.TaskStateCancelled {
		err = s.listOthers(state)
	}
	var arrivals uint64
	if err == nil {
		s.unlocked(func() { arrivals, err = s.journal.record(entry) })
	}
	if err != nil {
		return s.abort(state.name, err)
	}
	return s.noteStored(state, arrivals)
}

// storeUnless is store for an outcome that takes no message, and that the broker may refuse with this code.
func (s *steps) storeUnless(code Code, state *stepState, entry wire.Step) (refused bool, err error) {
	s.label(&entry, state)
	var arrivals uint64
	if s.unlocked(func() { arrivals, err = s.journal.record(entry) }); errors.Is(err, code) && s.refusal() == nil {
		return true, nil
	} else if err != nil {
		return false, s.abort(state.name, err)
	}

	s.add(state, &entry, s.now())
	return false, s.noteStored(state, arrivals)
}

func (s *steps) noteStored(state *stepState, arrivals uint64) error {
	s.stored++
	s.repliedAt = s.now()
	state.unlisted = false
	return s.read(state.name, func() bool { return s.arrivals < arrivals })
}

// start precedes the work of a Run or a Child. A compensation must be in the journal even if its first attempt is cut short.
// Without a mark, any step after a failure may be one. A cluster must refuse an uncancellable step before it has its effect.
func (s *steps) start(state *stepState) error {
	if state.scheduled > 0 {
		return nil
	}
	if s.storesMark(state) {
		if err := s.listRunning(); err != nil {
			return s.abort(state.name, err)
		}
	}

	state.unlisted, s.runs = true, append(s.runs, state)
	if len(s.redrivable) > 0 || s.storesMark(state) || state.uncancellable {
		return s.store(state, stepEntry(wire.TaskStateScheduled, 0))
	}
	if state.followsMarker && s.journal.hasSteps4() {
		return s.storeStartNote(state)
	}
	return nil
}

// storeStartNote lets older code find the step behind a version marker, without an entry.
func (s *steps) storeStartNote(state *stepState) (err error) {
	state.followsMarker = false
	var arrivals uint64
	s.unlocked(func() { arrivals, err = s.journal.record(wire.Step{Name: state.name}) })
	if errors.Is(err, ErrInvalidInput) && s.refusal() == nil { // an older node has become the leader
		return nil
	} else if err != nil {
		return s.abort(state.name, err)
	}

	s.repliedAt = s.now()
	return s.read(state.name, func() bool { return s.arrivals < arrivals })
}

// listOthers gives each parallel step an entry before the failure, so that a redrive does not take it for a compensation.
// The failed step then gets one too, because the failure of another may be stored before its own.
func (s *steps) listOthers(failed *stepState) error {
	s.unlocked(s.listing.Lock)
	defer s.listing.Unlock()
	runs := slices.DeleteFunc(s.runs, func(state *stepState) bool { return !state.unlisted })
	if s.runs = nil; len(runs) == 1 && runs[0] == failed {
		return nil
	}
	return s.list(runs)
}

// listRunning gives each Run in progress an entry before a compensation. With a later one, it would seem to have started after it.
func (s *steps) listRunning() error {
	s.unlocked(s.listing.Lock)
	defer s.listing.Unlock()

	var running, others []*stepState
	for _, state := range s.runs {
		switch {
		case !state.unlisted:
		case state.kind == wire.StepKindRun && !state.compensation:
			running = append(running, state)
		default:
			others = append(others, state)
		}
	}

	s.runs = others
	return s.list(running)
}

// list returns once each of the steps has a durable entry. It needs s.listing.
func (s *steps) list(runs []*stepState) error {
	errs := make(chan error, len(runs))
	for _, state := range runs {
		entry := stepEntry(wire.TaskStateScheduled, 0)
		s.label(&entry, state)
		state.listed = true
		go func() {
			_, err := s.journal.record(entry)
			errs <- err
		}()
	}
	var first error
	s.unlocked(func() {
		for range runs {
			if err := <-errs; first == nil {
				first = err
			}
		}
	})
	return first
}

// refusal returns the error with which all steps end, or nil.
func (s *steps) refusal() error {
	if cause := s.job.stopped.Load(); cause != nil && s.refused == nil {
		s.refuse(newError(cause.Code, "%s: %w", cause.Message, context.Canceled))
	}
	return s.refused
}

// refuse ends all steps. The first reason counts.
func (s *steps) refuse(reason error) error {
	if s.refused == nil {
		s.refused = reason
		s.wakeAll()
		s.idle.fire()
		for call := range s.held {
			call.released.fire()
		}
		if s.runningTimer != nil {
			s.runningTimer.Stop()
		}
	}
	return s.refused
}

// misuse ends all steps, and makes the task a dead letter.
func (s *steps) misuse(name, format string, args ...any) error {
	return s.refuse(misfit("step %q: %s", name, fmt.Sprintf(format, args...)))
}

// stopAt returns the error with which the library makes a task a dead letter, because an operator has to look at this step.
func stopAt(name, reason, format string, args ...any) *Error {
	err := &Error{Code: ErrPermanent, Message: fmt.Sprintf("step %q: %s", name, fmt.Sprintf(format, args...)), origin: fromCodec}
	return err.blame(reason, name)
}

// abort ends all steps because the journal or a blob cannot be used. The task is retried unless it has reached a limit,
// or uses a kind of step that the broker does not have.
func (s *steps) abort(name string, cause error) error {
	if err := s.refusal(); err != nil {
		return err
	}
	e := asError(cause, ErrInternal)
	err := newError(e.Code, "step %q: %s", name, e.Message)
	if e.Code == ErrTooBig || e.Code == ErrInvalidInput || (e.Code == ErrUnsupported && s.loaded) {
		err.origin = fromCodec
	}
	return s.refuse(err)
}

// interrupted returns the error of a step whose context has ended.
func (s *steps) interrupted(ctx context.Context, state *stepState) error {
	if err := s.refusal(); err != nil {
		return err
	}
	return fmt.Errorf("step %q was interrupted: %w", state.name, ctx.Err())
}

// verdict replaces the error of a handler whose steps have been refused. It is called without s.mu.
func (s *steps) verdict(err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refused != nil {
		s.noteInterruptedBranch(err)
		return s.refused
	}
	return err
}

// end follows the return of the handler and its middleware, and returns the error that counts. It is called without s.mu.
func (s *steps) end(err error) error {
	var failed *StepError
	cancelled := errors.Is(err, ErrCancelled) && !errors.As(err, &failed) // a failed compensation must become a dead letter
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.reportEnd(err != nil && !cancelled)
	if s.refused != nil {
		s.noteInterruptedBranch(err)
		s.reported = true
		return s.refused
	}

	s.refuse(errJobEnded)
	if err == nil && len(s.missing.compensations) > 0 { // a task that was refunded must not count as done
		return missedCompensation(s.missing.compensations.first(), "returns")
	}
	if doubt := s.doubt(err); doubt != nil {
		return doubt
	}
	if cancelled && s.hadCancel {
		s.journal.stop(errJobCancelled)
	}
	return err
}

// reportEnd precedes the report of the task, once no step can start. fails means that the handler has returned an error of its own.
func (s *steps) reportEnd(fails bool) {
	s.giveDueWarning()
	if fails && s.refused == errJobEnded && s.loaded && s.unstoredAttempts == 0 {
		s.unlocked(s.journal.endsOrderly)
	}
}
