// What the entries of a journal mean: the state of each step, the inbox, the ends of children, and the cancellation.
// The rules are those of "How a library replays" in section 18 of the protocol.

package hillock

import (
	"time"

	"hillock.invalid/hillock/internal/wire"
)

// stepState is what the journal holds for one name.
type stepState struct {
	name      string
	kind      wire.StepKind
	outcome   *wire.Step // nil until the step has ended
	scheduled int        // the position of its first Scheduled entry, or 0
	deadline  time.Time  // of its wait; zero for none
	failures  int        // of a Run
	topic     string     // of a Receive that waits
	redriven  bool       // a Receive whose outcome a Redrive has followed before another step began
	unlisted  bool       // a Run or Child in progress without a durable entry
	listed    bool       // listOthers has given it one
	used      bool       // by this delivery
}

type childEnd struct {
	*wire.Step
	number   uint64
	waited   bool       // a wait of this delivery has returned it
	arrivals uint64     // how many the journal had with this one
	latest   *wire.Step // a later end of a child that has not succeeded
}

type journalIndex struct {
	states    map[string]*stepState
	messages  map[uint64]*wire.Step // by the number of their entry
	inbox     map[string][]uint64   // by topic, oldest first; it can still list messages that are taken
	taken     map[uint64]bool
	childEnds map[uint64]*childEnd
	arrivals  uint64

	position    int          // counts the entries of workers
	cancelling  bool         // there is a Cancel, and no Redrive after it
	hadCancel   bool         // there is a Cancel, so a replay can meet a cancelled step even after a Redrive
	cancelledAt int          // the position of the first Cancelled entry after that Cancel, or 0
	redrivable  []*stepState // they have failed or were cancelled, and no other step has begun since
	received    []*stepState // the same for those that have taken a message
	waitedAt    uint64       // the arrivals before the last outcome of a Wait
	actedAt     uint64       // the same for the last one that a step has followed
}

func newJournalIndex() journalIndex {
	return journalIndex{states: map[string]*stepState{}, messages: map[uint64]*wire.Step{}, inbox: map[string][]uint64{},
		taken: map[uint64]bool{}, childEnds: map[uint64]*childEnd{}}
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
		if end := x.childEnds[entry.Ref]; end == nil {
			x.childEnds[entry.Ref] = &childEnd{Step: entry, number: number, arrivals: x.arrivals}
		} else if end.State != wire.TaskStateDone {
			end.latest = entry
		}
	case wire.StepKindCancel:
		x.cancelling, x.hadCancel = true, true
	case wire.StepKindRedrive:
		for _, state := range x.redrivable {
			delete(x.states, state.name)
		}
		for _, state := range x.received {
			state.redriven = true
		}
		for _, end := range x.childEnds {
			if end.latest != nil && end.arrivals > x.actedAt {
				end.Step = end.latest
			}
		}
		x.cancelling, x.cancelledAt, x.redrivable = false, 0, nil
	}
}

// addEarlier adds an entry that an earlier delivery has stored.
func (x *journalIndex) addEarlier(entry *wire.Step, now time.Time) {
	state := x.states[entry.Name]
	if state == nil {
		state = &stepState{name: entry.Name, kind: entry.Kind}
		x.states[entry.Name] = state
	} else if state.outcome != nil || (state.kind == wire.StepKindRun && isListing(entry)) {
		return
	}
	x.add(state, entry, now)
}

// isListing reports whether the entry of a Run only says that the step is in progress.
func isListing(entry *wire.Step) bool {
	return entry.State == wire.TaskStateScheduled && entry.Attempt == 0 && entry.Code == wire.ErrorCodeOk
}

// add adds an entry of a step that has no outcome.
func (x *journalIndex) add(state *stepState, entry *wire.Step, now time.Time) {
	if x.position++; state.scheduled == 0 && !state.listed {
		x.redrivable, x.received, x.actedAt = nil, nil, x.waitedAt
	}
	switch {
	case entry.State == wire.TaskStateScheduled:
		state.scheduled, state.deadline = orDefault(state.scheduled, x.position), time.Time{}
		state.failures = max(state.failures, int(entry.Attempt))
		if state.kind == wire.StepKindReceive {
			state.topic = string(entry.Value)
		}
		if entry.Ref != wire.NoDeadline {
			state.deadline = now.Add(fromMilliseconds(entry.Ref))
		}
		return
	case entry.State == wire.TaskStateCancelled && x.cancelling:
		x.cancelledAt = orDefault(x.cancelledAt, x.position)
	case entry.State == wire.TaskStateDone && entry.Kind == wire.StepKindReceive:
		x.taken[entry.Ref], x.received = true, append(x.received, state)
	}
	if entry.State == wire.TaskStateFailed || entry.State == wire.TaskStateCancelled {
		x.redrivable = append(x.redrivable, state)
	}
	if state.outcome = entry; state.kind == wire.StepKindWait {
		x.waitedAt = x.arrivals
	}
}

// mustCancel reports whether a step that has no outcome ends as Cancelled.
func (x *journalIndex) mustCancel(state *stepState) bool {
	return x.cancelling && (x.cancelledAt == 0 || (state.scheduled > 0 && state.scheduled < x.cancelledAt))
}

// oldestMessage returns the number of the first message of the topic that no Receive has taken.
func (x *journalIndex) oldestMessage(topic string) (number uint64, found bool) {
	for queue := x.inbox[topic]; len(queue) > 0; queue = queue[1:] {
		if !x.taken[queue[0]] {
			return queue[0], true
		}
		x.inbox[topic] = queue[1:]
	}
	return 0, false
}
