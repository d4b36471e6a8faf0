// The shared cases of tests/steps/cases.txt, in a TestWorker. None is skipped.

package hillock_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"hillock.invalid/hillock"
	"hillock.invalid/hillock/internal/interpreter"
)

// sharedCase has the rest of each line, by its first word.
type sharedCase map[string][]string

func (c sharedCase) text(key string) string { return strings.Join(c[key], " ") }

func readSharedCases(t *testing.T) (cases []sharedCase) {
	text, err := os.ReadFile("../../tests/steps/cases.txt")
	if err != nil {
		t.Fatal(err)
	}

	for _, line := range strings.Split(string(text), "\n") {
		key, rest, _ := strings.Cut(line, " ")
		switch key {
		case "", "#":
			continue
		case "case":
			cases = append(cases, sharedCase{})
		case "program", "before", "journal", "then", "ran", "end", "result", "reason", "warned", "unread", "children":
		default:
			t.Fatalf("unknown line %q", line)
		}
		last := cases[len(cases)-1]
		last[key] = append(last[key], rest)
	}
	return cases
}

// caseRun is the world of one case.
type caseRun struct {
	*testing.T
	worker *hillock.TestWorker
	task   hillock.TestTask[string]

	mu      sync.Mutex
	effects []string
}

func (r *caseRun) Record(_ uint64, effect string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.effects = append(r.effects, effect)
	return nil
}

func (r *caseRun) Effects(uint64) ([]string, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.effects), nil
}

func (r *caseRun) Cancel(context.Context, uint64) error { return r.task.Cancel() }

func (r *caseRun) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *caseRun) expect(what string, actual any, expected string) {
	r.Helper()
	if fmt.Sprint(actual) != expected {
		r.Errorf("%s: got %q, want %q", what, fmt.Sprint(actual), expected)
	}
}

// scriptedChild waits for a message that says how it ends. After a reset of that step, it waits for a new one.
func scriptedChild(ctx context.Context, job *hillock.Job, encoded hillock.Raw) (input string, err error) {
	if err := json.Unmarshal(encoded, &input); err != nil {
		return "", err
	}

	action := map[string]string{"ok": "finish", "bad": "break"}[input]
	if action == "" {
		action, _, err = hillock.Receive[string](ctx, job, "action", nil)
	}
	if action == "break" {
		return "", hillock.Permanent(errors.New("the child breaks"))
	}
	return input, err
}

func (r *caseRun) act(action string) {
	words := strings.Fields(action)
	children, byInput := r.task.Children()
	switch verb := words[0]; verb {
	case "send":
		r.must(r.task.Send(words[1], words[2]))
	case "refused-send":
		r.expect("the refusal", errors.Is(r.task.Send(words[1], words[2]), hillock.ErrWrongState), "true")
	case "cancel":
		r.must(r.task.Cancel())
	case "cancel-tree":
		r.must(r.task.Cancel())
		for _, child := range children {
			if !child.IsCompensation() && child.EndState() == "" {
				r.must(child.Cancel())
			}
		}
	case "retry":
		r.task.Retry("")
	case "force":
		r.task.Force()
	case "pass":
		r.task.Pass(words[1])
	case "deploy", "rollback":
		r.must(r.Record(r.task.ID, interpreter.DeployEffect))
	case "reset":
		r.task.Retry(words[1])
	case "finish", "break":
		r.must(byInput[words[1]].Send("action", verb))
	case "revive":
		byInput[words[1]].Retry("action")
	case "correct":
		byInput[words[1]].Rerun(interpreter.Input(words[2]), "action")
	default:
		r.Fatalf("unknown action %q", action)
	}
}

func (r *caseRun) run(c sharedCase) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	interpreter.Run.HandleTest(r.worker, interpreter.Handler(r))
	interpreter.Child.HandleTest(r.worker, scriptedChild)

	var err error
	r.task, err = interpreter.Run.SubmitTest(r.worker, interpreter.Input(c.text("program")))
	r.must(err)
	for _, line := range c["journal"] {
		if words := strings.Fields(line); len(words) == 3 {
			r.task.AddEntry(words[0], words[1], words[2])
		} else {
			r.act(line)
		}
	}
	for _, action := range c["before"] {
		r.act(action)
	}

	const settled = time.Minute // longer than any pause of a case, and shorter than its sleeps
	r.must(r.worker.Advance(ctx, settled))
	for _, action := range c["then"] {
		r.act(action)
		r.must(r.worker.Advance(ctx, settled))
	}
	r.check(ctx, c)
}

func (r *caseRun) check(ctx context.Context, c sharedCase) {
	ran := slices.DeleteFunc(r.effects, func(effect string) bool {
		return effect == interpreter.CancelEffect || effect == interpreter.DeployEffect
	})
	expected := strings.Fields(c.text("ran"))
	slices.Sort(ran)
	slices.Sort(expected)
	r.expect("ran", ran, fmt.Sprint(expected))

	if c["end"] == nil {
		c["end"] = []string{"done"}
	}
	r.expect("end", r.task.EndState(), c.text("end"))

	var warned []string
	for _, warning := range r.task.Warnings() {
		warned = append(warned, strings.Split(warning, `"`)[3])
	}
	slices.Sort(warned)
	r.expect("warned", strings.Join(slices.Compact(warned), " "), c.text("warned"))

	result, err := r.task.Result(ctx)
	children, _ := r.task.Children()
	observed := map[string]any{"result": result, "reason": hillock.CauseOf(err), "unread": r.task.Unread(), "children": len(children)}
	for key, actual := range observed {
		if c[key] != nil {
			r.expect(key, actual, c.text(key))
		}
	}
}

func TestSharedStepCases(t *testing.T) {
	cases := readSharedCases(t)
	if len(cases) == 0 {
		t.Fatal("the file has no case")
	}

	// The cases mostly sleep, so they all run at once. Parallel tests would be limited to the number of processors.
	var group sync.WaitGroup
	for _, c := range cases {
		group.Add(1)
		go func(c sharedCase) {
			defer group.Done()
			t.Run(c.text("case"), func(t *testing.T) { (&caseRun{T: t, worker: hillock.NewTestWorker()}).run(c) })
		}(c)
	}
	group.Wait()
}
