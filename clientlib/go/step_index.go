// What the entries of a journal mean: the state of each step, the inbox, the ends of children, and the cancellation.
// The rules are those of "How a library replays" in section 18 of the protocol.

package hillock

import (
	"maps"
	"slices"
	"strings"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

// stepState is what the journal holds for one name.
type stepState struct {
	name      string
	kind      wire.StepKind
	outcome   *wire.Step // nil until the step has ended
	began     int        // the position of its first entry, or 0
	scheduled int        // the position of its first Scheduled entry, or 0
	ended     int        // the position of its outcome, or 0

	isMarked bool // one of its entries is marked as compensation
	excused  bool // it is a compensation that an operator has let the task go past, so no replay has to reach it

	deadline time.Time // of its wait; zero for none
	failures int       // of a Run
	topics   []string  // of a Receive or Race that waits
	redriven bool      // a Receive whose outcome a Redrive has followed before another step began
	unlisted bool      // a Run or Child in progress without a durable entry
	listed   bool      // list has given it one

	// These describe the call of the step in this delivery.
	used          bool
	isNew         bool // no earlier delivery has left an entry for it
	compensation  bool // its context comes from Job.Compensation
	uncancellable bool // or else from Job.Uncancellable
	followsMarker bool // it is the first Run or Child after a version marker that is true, and has stored no start note
	asked         bool // it is a version marker, and the handler has got its answer
	owed          bool // it may have been cut off, and has had no attempt since
	keepsCutOff   bool // the same as markers see it; that keeps it from a hand-over, but not from a cancellation
	spared        bool // the cancellation has been found not to end it
	doomed        bool // the cancellation has been found to end it, while it was waiting for a marker

	cancelledBefore int // the value of cancelledBegan at that call
}

func (state *stepState) hasAttempts() bool {
	return state.kind == wire.StepKindRun || state.kind == wire.StepKindChild
}

// mayWaitForChildren is all that the journal says about the children of a step.
func (state *stepState) mayWaitForChildren() bool {
	return state.kind == wire.StepKindWait || state.kind == wire.StepKindRace
}

type childEnd struct {
	*wire.Step
	number      uint64
	arrivals    uint64    // how many the journal had with this one
	replacement *childEnd // the later end that counts instead since a Redrive
}

func (e *childEnd) counted() *childEnd { return orDefault(e.replacement, e) }

func (e *childEnd) succeeded() bool {
	return e.State == wire.TaskStateDone && e.Code == wire.ErrorCodeOk
}

// childHistory exists once a child has ended for the first time.
type childHistory struct {
	ends     []*childEnd
	reopened bool      // a ChildRetry follows the last end
	returned *childEnd // what a wait of this delivery has returned, for Child.Result
}

func (h *childHistory) latest() *childEnd { return h.ends[len(h.ends)-1] }

type journalIndex struct {
	states   map[string]*stepState
	messages map[uint64]*wire.Step // by the number of their entry
	inbox    map[string][]uint64   // by topic, oldest first; it can still list messages that are taken
	taken    map[uint64]bool
	children map[uint64]*childHistory
	arrivals uint64

	continued  *wire.Step        // the Continue with which the journal starts, or nil
	generation uint64            // of the task
	keys       map[string]uint64 // the generation in the key of each step that does not have that of otherKeys
	otherKeys  uint64

	// The marked Runs and Children, which a replay must reach before it goes forward, and where each began. One that a Redrive has
	// removed is still here, because a refund that has failed may have had its effect.
	compensations map[string]int

	// The same for the Runs that have not succeeded, but may have had their effect.
	uncertain map[string]int

	dropped stepSet         // the uncertain Runs that a Reset has removed, until they succeed
	wasTrue map[string]bool // whether the value of a step was "true" when a Reset last removed it; version markers ask that

	// These also have the steps that a repair has removed.
	attempted map[string]int // where each Run with a failed attempt began
	outcomes  map[string]int // the position of each outcome but a Cancelled one, whose step may never have started

	position    int          // counts the entries of workers
	cancelling  bool         // there is a Cancel, and no Redrive after it
	hadCancel   bool         // there is a Cancel, so a replay can meet a cancelled step even after a Redrive
	cancelledAt int          // the position of the first Cancelled entry after that Cancel, or 0
	redrivable  []*stepState // they have failed or were cancelled, and no other step has begun since
	received    []*stepState // the same for those that have taken a message
	waitedAt    uint64       // the arrivals before the last outcome of a Wait, or of a Race that a child has won
	actedAt     uint64       // the same for the last one that a step has followed
}

func newJournalIndex() journalIndex {
	return journalIndex{states: map[string]*stepState{}, messages: map[uint64]*wire.Step{}, inbox: map[string][]uint64{},
		taken: map[uint64]bool{}, children: map[uint64]*childHistory{}, keys: map[string]uint64{}, compensations: map[string]int{},
		uncertain: map[string]int{}, dropped: stepSet{}, wasTrue: map[string]bool{}, attempted: map[string]int{},
		outcomes: map[string]int{}}
}

func stepEntry(state wire.TaskState, ref uint64) wire.Step {
	return wire.Step{StepEntry: wire.StepEntry{State: state, Ref: ref}}
}

func isArrival(entry *wire.Step) bool { return entry.Kind >= wire.StepKindMessage }

func (x *journalIndex) addArrival(entry *wire.Step, number uint64) {
	x.arrivals++
	switch entry.Kind {
	case wire.StepKindMessage:
		x.messages[number], x.inbox[entry.Name] = entry, append(x.inbox[entry.Name], number)
	case wire.StepKindChildEnd:
		if x.children[entry.Ref] == nil {
			x.children[entry.Ref] = &childHistory{}
		}
		child := x.children[entry.Ref]
		child.ends, child.reopened = append(child.ends, &childEnd{Step: entry, number: number, arrivals: x.arrivals}), false
	case wire.StepKindChildRetry:
		if child := x.children[entry.Ref]; child != nil {
			child.reopened = true
		}
	case wire.StepKindCancel:
		x.cancelling, x.hadCancel = true, true
	case wire.StepKindRedrive:
		if entry.Flags&wire.StepFlagForced != 0 {
			x.excuseCompensations()
			clear(x.uncertain)
		}
		x.redrive()
	case wire.StepKindReset:
		x.reset(entry.Name, entry.Ref)
	}
}

func (x *journalIndex) excuseCompensations() {
	for _, state := range x.states {
		state.excused = state.isMarked
	}
	clear(x.compensations)
}

func (x *journalIndex) redrive() {
	for _, state := range x.redrivable {
		delete(x.states, state.name)
	}
	for _, state := range x.received {
		state.redriven = true
	}
	for _, child := range x.children {
		for _, end := range child.ends[:len(child.ends)-1] {
			if end.State != wire.TaskStateDone && end.arrivals > x.actedAt {
				end.replacement = child.latest()
			}
		}
	}
	x.cancelling, x.cancelledAt, x.redrivable = false, 0, nil
}

func (x *journalIndex) reset(name string, generation uint64) {
	x.generation = generation
	from := x.states[name]

	first := orDefault(x.compensations[name], orZero(from).began)
	maps.DeleteFunc(x.compensations, func(_ string, began int) bool { return first > 0 && began >= first })
	for run, began := range x.uncertain {
		if from != nil && began >= from.began {
			x.dropped[run] = began
		}
	}
	maps.DeleteFunc(x.uncertain, func(_ string, began int) bool { return from != nil && began > from.began })

	removesRefund := false
	for _, state := range x.states {
		isLater := from != nil && state.began >= from.began
		if !isLater && state.kind != wire.StepKindClose {
			continue
		}

		if orZero(state.outcome).State == wire.TaskStateDone {
			x.keys[state.name] = generation
			x.wasTrue[state.name] = string(state.outcome.Value) == "true"
			removesRefund = removesRefund || (state.isMarked && state.hasAttempts())
		}
		delete(x.states, state.name)
		delete(x.compensations, state.name)
	}

	if removesRefund {
		x.renewKeys()
	}
}

// renewKeys leaves only the stored steps their keys. A refund may have voided that of a step which has failed, or was cut off.
func (x *journalIndex) renewKeys() {
	kept := map[string]uint64{}
	for name := range x.states {
		kept[name] = x.keyGeneration(name)
	}
	x.keys, x.otherKeys = kept, x.generation
}

// keyGeneration returns the generation in the key of a step, or 0 if the key has none.
func (x *journalIndex) keyGeneration(name string) uint64 {
	if generation, found := x.keys[name]; found {
		return generation
	}
	return x.otherKeys
}

// addEarlier adds an entry that an earlier delivery has stored.
func (x *journalIndex) addEarlier(entry *wire.Step, now time.Time) {
	if entry.Kind == wire.StepKindContinue {
		x.continued, x.generation, x.otherKeys = entry, entry.Ref, entry.Ref
		return
	}

	state := x.states[entry.Name]
	if state == nil {
		state = &stepState{name: entry.Name, kind: entry.Kind}
		x.states[entry.Name] = state
	}

	addsNothing := state.outcome != nil || (state.began > 0 && state.kind == wire.StepKindRun && isListing(entry))
	if !addsNothing {
		x.add(state, entry, now)
	}

	if entry.Flags&wire.StepFlagCompensation != 0 {
		state.isMarked, state.excused = true, false
		if state.hasAttempts() { // a marked wait undoes nothing
			x.compensations[state.name] = orDefault(x.compensations[state.name], state.began)
		}
	}
}

// isListing reports whether the entry of a Run only says that the step is in progress.
func isListing(entry *wire.Step) bool {
	return entry.State == wire.TaskStateScheduled && entry.Attempt == 0 && entry.Code == wire.ErrorCodeOk
}

func isFailedAttempt(entry *wire.Step) bool {
	isFailure := entry.Code != wire.ErrorCodeOk && (entry.State == wire.TaskStateScheduled || entry.State == wire.TaskStateFailed)
	return entry.Kind == wire.StepKindRun && isFailure
}

// leavesEffectOpen reports an error other than a permanent one, such as a timeout, after which the other side may have done the work.
func leavesEffectOpen(entry *wire.Step) bool {
	return isFailedAttempt(entry) && entry.Code != wire.ErrorCodePermanent
}

// takesMessage reports whether the entry is an outcome whose Ref is the number of a message.
func takesMessage(entry *wire.Step) bool {
	canTake := entry.Kind == wire.StepKindReceive || (entry.Kind == wire.StepKindRace && len(entry.Value) > 0)
	return canTake && entry.State == wire.TaskStateDone
}

// add adds an entry of a step that has no outcome.
func (x *journalIndex) add(state *stepState, entry *wire.Step, now time.Time) {
	if x.position++; state.scheduled == 0 && !state.listed {
		x.redrivable, x.received, x.actedAt = nil, nil, x.waitedAt
	}
	state.began = orDefault(state.began, x.position)

	if isFailedAttempt(entry) {
		x.attempted[state.name] = state.began
	}
	if entry.State == wire.TaskStateDone {
		delete(x.uncertain, state.name)
		delete(x.dropped, state.name)
	} else if leavesEffectOpen(entry) {
		x.uncertain[state.name] = state.began
	}

	switch {
	case entry.State == wire.TaskStateScheduled:
		x.schedule(state, entry, now)
		return
	case entry.State == wire.TaskStateCancelled && x.cancelling:
		x.cancelledAt = orDefault(x.cancelledAt, x.position)
	case takesMessage(entry):
		x.taken[entry.Ref], x.received = true, append(x.received, state)
	}
	if entry.State == wire.TaskStateFailed || entry.State == wire.TaskStateCancelled {
		x.redrivable = append(x.redrivable, state)
	}

	if entry.State != wire.TaskStateCancelled {
		x.outcomes[state.name] = x.position
	}

	state.outcome, state.ended = entry, x.position
	childHasWon := state.kind == wire.StepKindRace && entry.State == wire.TaskStateDone && !takesMessage(entry)
	if state.kind == wire.StepKindWait || childHasWon {
		x.waitedAt = x.arrivals
	}
}

func (x *journalIndex) schedule(state *stepState, entry *wire.Step, now time.Time) {
	state.scheduled, state.deadline = orDefault(state.scheduled, x.position), time.Time{}
	state.failures = max(state.failures, int(entry.Attempt))
	if state.kind == wire.StepKindReceive || state.kind == wire.StepKindRace {
		state.topics = strings.FieldsFunc(string(entry.Value), func(r rune) bool { return r == '\n' })
	}
	if entry.Ref != wire.NoDeadline {
		state.deadline = now.Add(fromMilliseconds(entry.Ref))
	}
}

// oldestMessage returns the number of the first message with one of the topics that no step has taken.
func (x *journalIndex) oldestMessage(topics []string) (number uint64, found bool) {
	for _, topic := range topics {
		queue := x.inbox[topic]
		for len(queue) > 0 && x.taken[queue[0]] {
			queue = queue[1:]
			x.inbox[topic] = queue
		}
		if len(queue) > 0 && (!found || queue[0] < number) {
			number, found = queue[0], true
		}
	}
	return number, found
}

func (x *journalIndex) unreadCount() int { return len(x.messages) - len(x.taken) }

// unreadMessages returns their numbers in ascending order.
func (x *journalIndex) unreadMessages() (numbers []uint64) {
	for number := range x.messages {
		if !x.taken[number] {
			numbers = append(numbers, number)
		}
	}
	slices.Sort(numbers)
	return numbers
}

// currentEnd returns the end with which a child decides a wait now, or nil if the child is open.
func (x *journalIndex) currentEnd(id uint64) *childEnd {
	if child := x.children[id]; child != nil && !child.reopened {
		return child.latest()
	}
	return nil
}

// firstEnd returns the end that a finished Wait without a value counts, or nil.
func (x *journalIndex) firstEnd(id uint64) *childEnd {
	if child := x.children[id]; child != nil {
		return child.ends[0].counted()
	}
	return nil
}

// latestEndAmong returns the end that a finished Wait counts whose value is this number of arrivals, or nil.
func (x *journalIndex) latestEndAmong(id, arrivals uint64) (latest *childEnd) {
	for _, end := range orZero(x.children[id]).ends {
		if end.arrivals <= arrivals {
			latest = end.counted()
		}
	}
	return latest
}

// earliestEnd returns the earliest of the ends that endOf finds for the children, or nil.
func earliestEnd(ids []uint64, endOf func(id uint64) *childEnd) (earliest *childEnd) {
	for _, id := range ids {
		if end := endOf(id); end != nil && (earliest == nil || end.number < earliest.number) {
			earliest = end
		}
	}
	return earliest
}
