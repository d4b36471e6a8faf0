// Package interpreter runs the programs of tests/steps/cases.txt, whose notation is in tests/steps/README.md.
// The library's tests run it in a TestWorker. tests/steps/run.py copies this folder, and runs it in a worker of a real broker.
package interpreter

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"hillock.invalid/hillock"
)

// The inputs are Raw, because a string would be wrapped in a list of arguments.
var (
	Run   = hillock.Define[hillock.Raw, string]("spec.Run")
	Child = hillock.Define[hillock.Raw, string]("spec.Child")
)

const (
	// CancelEffect is recorded once a step has cancelled its own task.
	CancelEffect = "!"

	// DeployEffect is recorded when the task's code changes. Every second one is a rollback.
	DeployEffect = "deployed"

	signPause     = 200 * time.Millisecond
	overOneSecond = 1100 * time.Millisecond // a wait of this length suspends the task
)

// World is what the functions of steps act on.
type World interface {
	Record(task uint64, effect string) error
	Effects(task uint64) ([]string, error)
	Cancel(ctx context.Context, task uint64) error
}

// Input returns the text as a JSON string.
func Input(text string) hillock.Raw {
	encoded, _ := json.Marshal(text) // a string cannot fail
	return encoded
}

// Handler returns the handler of Run.
func Handler(world World) func(context.Context, *hillock.Job, hillock.Raw) (string, error) {
	return func(ctx context.Context, job *hillock.Job, input hillock.Raw) (string, error) {
		var program string
		if err := json.Unmarshal(input, &program); err != nil {
			return "", hillock.Permanent(err)
		}

		d := &delivery{world: world, job: job, children: map[string]hillock.Child[string]{}}
		err := d.block(ctx, strings.Fields(program), nil)
		return strings.Join(d.observations, " "), err
	}
}

type delivery struct {
	world World
	job   *hillock.Job
	lock  sync.Mutex // of the word lock

	mu           sync.Mutex
	observations []string
	children     map[string]hillock.Child[string]
}

// words is the rest of a program.
type words []string

func (w *words) next() string {
	word := (*w)[0]
	*w = (*w)[1:]
	return word
}

// branches takes the words in the next parentheses, and splits them at each bar.
func (w *words) branches() []words {
	w.next()
	branches := []words{nil}
	for depth := 0; ; {
		word := w.next()
		switch {
		case word == ")" && depth == 0:
			return branches
		case word == "|" && depth == 0:
			branches = append(branches, nil)
			continue
		case word == "(":
			depth++
		case word == ")":
			depth--
		}
		branches[len(branches)-1] = append(branches[len(branches)-1], word)
	}
}

func (w *words) body() words { return w.branches()[0] }

func (w *words) list() []string {
	if word := w.next(); word != "-" {
		return strings.Split(word, ",")
	}
	return nil
}

// block runs statements until one fails. caught is the error that `throw` returns.
func (d *delivery) block(ctx context.Context, program words, caught error) (err error) {
	for len(program) > 0 && err == nil {
		switch word := program.next(); word {
		case "try":
			body, _, handler := program.body(), program.next(), program.body()
			if err = d.block(ctx, body, caught); err != nil && !errors.Is(err, hillock.ErrSuspended) {
				d.observe("caught", nil)
				err = d.block(ctx, handler, err)
			}
		case "throw":
			err = caught
		case "all":
			branches := program.branches()
			err = d.parallel(ctx, branches, len(branches), caught)
		case "pair":
			err = d.parallel(ctx, program.branches(), 2, caught)
		case "lock":
			d.lock.Lock()
			err = d.block(ctx, program.body(), caught)
			d.lock.Unlock()
		case "mark":
			d.job.Compensation(ctx)
		case "undo":
			err = d.block(d.job.Compensation(ctx), program.body(), caught)
		case "finish":
			err = d.block(d.job.Uncancellable(ctx), program.body(), caught)
		case "strict":
			d.job.StrictSteps()
		case "bug":
			err = hillock.Permanent(errors.New("the code has a bug"))
		case "old", "new":
			err = d.release(ctx, word == "new", program.body(), caught)
		case "patched":
			err = d.patched(ctx, program.next(), program.branches(), caught)
		case "rounds":
			err = d.rounds(ctx, program.next(), program.body(), caught)
		default:
			err = d.step(ctx, word, program.next(), &program)
		}
	}
	return err
}

func (d *delivery) parallel(ctx context.Context, branches []words, limit int, caught error) error {
	errs, slots := make([]error, len(branches)), make(chan struct{}, limit)
	var group sync.WaitGroup
	for i := range branches {
		slots <- struct{}{}
		if errs[i] = ctx.Err(); errs[i] != nil {
			break
		}

		group.Add(1)
		go func(i int) {
			defer group.Done()
			errs[i] = d.block(ctx, branches[i], caught)
			<-slots
		}(i)
	}

	group.Wait()
	if errors.Is(errors.Join(errs...), hillock.ErrSuspended) { // that branch has not ended, so the errors of the others must wait
		return hillock.ErrSuspended
	}

	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// release runs a body that only the old code has, or only the new.
func (d *delivery) release(ctx context.Context, isNew bool, body words, caught error) error {
	effects, err := d.world.Effects(d.job.ID())
	changes := slices.DeleteFunc(effects, func(effect string) bool { return effect != DeployEffect })
	if err != nil || (len(changes)%2 == 1) != isNew {
		return err
	}
	return d.block(ctx, body, caught)
}

func (d *delivery) patched(ctx context.Context, name string, sides []words, caught error) error {
	isNew, err := hillock.Patched(ctx, d.job, name)
	switch {
	case err != nil:
		return err
	case isNew:
		return d.block(ctx, sides[0], caught)
	}
	return d.block(ctx, sides[1], caught)
}

func (d *delivery) rounds(ctx context.Context, count string, body words, caught error) error {
	round, err := hillock.Carried(d.job, 1)
	if err != nil {
		return err
	}
	if err := d.block(ctx, body, caught); err != nil || strconv.Itoa(round) == count {
		return err
	}
	return hillock.ContinueAsNew(ctx, d.job, round+1)
}

// step runs a statement that names a step. It takes any further arguments from the program.
func (d *delivery) step(ctx context.Context, verb, name string, program *words) error {
	switch verb {
	case "run", "fail", "once", "flaky", "hang", "note":
		return d.run(ctx, verb, name)
	case "sleep":
		return hillock.Sleep(ctx, d.job, name, time.Hour)
	case "until":
		return d.until(ctx, name)
	case "receive":
		return d.observe(d.receive(ctx, name, 0))
	case "poll":
		return d.observe(d.receive(ctx, name, -1))
	case "submit":
		return d.submit(ctx, name)
	case "wait":
		results, err := hillock.WaitAll(ctx, d.job, name, d.childrenOf(program.list()))
		return d.observe(strings.Join(results, ","), err)
	case "any":
		names := program.list()
		first, err := hillock.WaitAny(ctx, d.job, name, d.childrenOf(names))
		return d.observe(names[first], err)
	case "race":
		return d.observe(d.race(ctx, name, program.list(), program.list(), program.next()))
	case "close":
		closed, err := hillock.CloseInbox(ctx, d.job, name)
		return d.observe(map[bool]string{true: "closed", false: "open"}[closed], err)
	}
	return hillock.Permanent(fmt.Errorf("unknown word %q", verb))
}

func (d *delivery) observe(text string, err error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil {
		d.observations = append(d.observations, text)
	}
	return err
}

func (d *delivery) run(ctx context.Context, verb, word string) error {
	name := strings.TrimRight(word, "!~")
	options := []hillock.StepOption{hillock.StepBackoff(func(int) time.Duration { return overOneSecond })}
	if verb == "hang" {
		options = append(options, hillock.StepMaxAttempts(1), hillock.StepTimeout(100*time.Millisecond))
	}

	_, err := hillock.Step(ctx, d.job, name, func(ctx context.Context) (any, error) {
		isFirst, err := d.recordEffect(name, verb == "note")
		if err == nil {
			err = d.followSigns(ctx, word[len(name):], isFirst)
		}
		switch {
		case err != nil:
			return nil, err
		case verb == "fail" || (verb == "once" && isFirst):
			return nil, hillock.Permanent(errors.New("it fails for good"))
		case verb == "flaky" && isFirst:
			return nil, errors.New("it fails once")
		case verb == "hang":
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return nil, nil
	}, options...)
	return err
}

// recordEffect reports whether the function of this step runs for the first time.
func (d *delivery) recordEffect(name string, withObservation bool) (isFirst bool, err error) {
	earlier, err := d.world.Effects(d.job.ID())
	if err != nil {
		return false, err
	}
	isFirst = !slices.ContainsFunc(earlier, func(effect string) bool { return effect == name || strings.HasPrefix(effect, name+".") })

	effect, idInKey := name, strings.Split(d.job.StepKey(name), "-")[1]
	if _, generation, found := strings.Cut(idInKey, "."); found {
		effect += "." + generation
	}
	if withObservation {
		d.mu.Lock()
		effect += "=" + d.observations[len(d.observations)-1]
		d.mu.Unlock()
	}
	return isFirst, d.world.Record(d.job.ID(), effect)
}

// pause lets the other branches go ahead. It counts short sleeps, because a stall of the process would use up a long one.
func pause(length time.Duration) {
	const tick = 10 * time.Millisecond
	for ; length > 0; length -= tick {
		time.Sleep(tick)
	}
}

func (d *delivery) followSigns(ctx context.Context, signs string, isFirst bool) error {
	if strings.Contains(signs, "!") && isFirst {
		pause(signPause)
		if err := d.world.Cancel(ctx, d.job.ID()); err != nil {
			return err
		}
		return d.world.Record(d.job.ID(), CancelEffect)
	}

	pauses := strings.Count(signs, "~")
	for pauses > 0 && ctx.Err() == nil {
		effects, err := d.world.Effects(d.job.ID())
		if err != nil || slices.Contains(effects, CancelEffect) {
			pause(time.Duration(pauses) * signPause)
			return err
		}
		time.Sleep(10 * time.Millisecond)
	}
	return ctx.Err()
}

func (d *delivery) until(ctx context.Context, name string) error {
	deadline, err := hillock.Step(ctx, d.job, name+"-time", func(context.Context) (time.Time, error) {
		return time.Now().Add(overOneSecond), nil
	})
	if err != nil {
		return err
	}
	return hillock.Sleep(ctx, d.job, name, time.Until(deadline))
}

func (d *delivery) receive(ctx context.Context, name string, timeout time.Duration) (string, error) {
	topic, _, _ := strings.Cut(name, "#")
	message, ok, err := hillock.Receive[string](ctx, d.job, name, &hillock.ReceiveOptions{Topic: topic, Timeout: timeout})
	if !ok {
		message = "none"
	}
	return message, err
}

func (d *delivery) submit(ctx context.Context, name string) error {
	child, err := Child.SubmitChild(ctx, d.job, name, Input(name))
	d.mu.Lock()
	defer d.mu.Unlock()
	d.children[name] = child
	return err
}

func (d *delivery) childrenOf(names []string) (children []hillock.Child[string]) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, name := range names {
		children = append(children, d.children[name])
	}
	return children
}

func (d *delivery) race(ctx context.Context, name string, topics, names []string, limit string) (string, error) {
	options := hillock.RaceOptions{Topics: topics}
	for _, child := range d.childrenOf(names) {
		options.Children = append(options.Children, child)
	}
	if limit == "0" {
		options.Timeout = -1
	}

	winner, err := hillock.Race[string](ctx, d.job, name, options)
	switch {
	case winner.TimedOut:
		return "timeout", err
	case winner.Child != nil:
		return "child:" + names[slices.Index(options.Children, winner.Child)], err
	}
	return winner.Topic + ":" + winner.Message, err
}
