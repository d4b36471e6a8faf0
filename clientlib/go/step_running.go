// Telling the broker which steps have been running for a while, so that an operator can see them.

package hillock

import (
	"slices"
	"time"
)

const (
	runningAfter = 500 * time.Millisecond // a quicker step is not reported
	runningTick  = 250 * time.Millisecond
)

// runningSteps is the part of steps that belongs to this file.
type runningSteps struct {
	attempts     map[string]time.Time // when each running attempt began, by the name of its step
	runningTimer *time.Timer          // nil unless it is set, or its function is running
	lastRunning  runningReport
}

// runningReport is repeated when any field changes, because the broker forgets the names at each entry and with the connection.
type runningReport struct {
	names   string
	entries int
	conn    *connection
}

// whileRunning releases s.mu during an attempt.
func (s *steps) whileRunning(name string, attempt func()) {
	if s.client != nil {
		if s.attempts == nil {
			s.attempts = map[string]time.Time{}
		}
		if s.runningTimer == nil {
			s.runningTimer = time.AfterFunc(runningAfter, s.reportRunning)
		}
		s.attempts[name] = time.Now()
		defer delete(s.attempts, name)
	}
	s.unlocked(attempt)
}

// reportRunning is called without s.mu.
func (s *steps) reportRunning() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.client.mu.Lock()
	report := runningReport{entries: s.stored, conn: s.client.conn}
	s.client.mu.Unlock()

	if report.names = s.slowSteps(); report.names != "" && report != s.lastRunning && s.refused == nil {
		s.lastRunning = report
		s.unlocked(func() { s.journal.showRunning(report.names) })
	}

	if len(s.attempts) > 0 && s.refused == nil {
		s.runningTimer.Reset(runningTick)
	} else {
		s.runningTimer = nil
	}
}

// slowSteps returns as many names as fit, one on each line.
func (s *steps) slowSteps() (lines string) {
	var names []string
	for name, began := range s.attempts {
		if time.Since(began) >= runningAfter {
			names = append(names, name)
		}
	}

	slices.Sort(names)
	for _, name := range names {
		if len(lines)+len(name) < linesMax {
			lines += name + "\n"
		}
	}
	return lines
}
