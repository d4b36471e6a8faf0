// Adding handlers to a worker, and their options.

package hillock

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"hillock.invalid/hillock/internal/wire"
)

const creditMax = 65536

// HandlerOptions holds the settings of one handler. The zero value is ready to use.
type HandlerOptions struct {
	// Concurrency is the number of tasks and calls that run at the same time. Default: 16, or 1 for a batch handler.
	// A handler that has lent its slot while it waits for another task does not count: see Task.Result.
	Concurrency int

	// Prefetch is the number of further tasks that wait in this worker. It hides the network's latency, which speeds up short tasks.
	// AutoPrefetch adapts it to the handler. Default: 0.
	Prefetch int

	// Backoff returns the pause before the next attempt, after that many failed attempts. RetryAfter overrides it.
	// Default: the queue's backoff.
	Backoff func(failures int) time.Duration

	// Params describe this worker to the predicates of WithRequire. A value is a string, a number, a bool or a []string.
	Params map[string]any

	// ByQueue treats the name of the type as that of a queue. The handler gets the queue's tasks of any type, and no calls.
	ByQueue bool

	// Namespaces lists the namespaces in which the handler is visible. Default: that of the client.
	Namespaces []string

	// Cost ranks this worker in a queue with `--selection cheapest`. Lower is preferred. Default: 0.
	Cost uint32

	// Hot names the models or caches that this worker has loaded, for tasks that use WithHot.
	Hot []string

	// Version is that of a handler with steps. Raise it when you change the steps: see RunVersion. It needs a broker of version 0.7.0.
	// Default: 0.
	Version uint32
}

// ExponentialBackoff returns a HandlerOptions.Backoff that starts at first and doubles up to longest.
// It shortens each pause by a random 0 to 50%, so that tasks that failed together do not retry together.
func ExponentialBackoff(first, longest time.Duration) func(failures int) time.Duration {
	return func(failures int) time.Duration {
		pause := min(math.Ldexp(float64(first), failures-1), float64(longest))
		return time.Duration(pause * (1 - rand.Float64()/2))
	}
}

// Handle makes the worker run fn for the tasks and calls of this type. Call it before the worker starts.
// Worker.Start and Worker.Run return an error if the options are invalid.
//
// A task can run more than once, so make fn idempotent. If fn returns an error or panics, the task is retried until it has no
// attempts left. Permanent, InvalidInput, RetryAfter, Snooze and RateLimited choose a different outcome. A task whose input does not
// fit In becomes a dead letter without reaching fn.
//
// ctx ends when the task is cancelled, exceeds its time limit or loses its lease, or when the worker's grace period is over.
// context.Cause has the reason. Tasks that you submit with ctx are children of the running task: see WithInherit.
func (t *TaskType[In, Out]) Handle(w *Worker, fn func(ctx context.Context, job *Job, input In) (Out, error), options HandlerOptions) {
	automatic := options.Prefetch == AutoPrefetch
	if automatic {
		options.Prefetch = 0
	}

	h := &handler{backlog: &fifo{byPriority: automatic}, size: 1, call: singleCall(fn), takesBlob: isBlob[In](), autoPrefetch: automatic}
	options.Concurrency = orDefault(options.Concurrency, 16)
	h.register(w, t.name, t.defaults, options, requireFunction(fn != nil))
}

// singleCall returns handler.call for a handler of single tasks.
func singleCall[In, Out any](fn func(context.Context, *Job, In) (Out, error)) func(context.Context, *Job) error {
	decode, encode := inputDecoder[In](), outputEncoder[Out]()
	return func(ctx context.Context, job *Job) error {
		input, err := decode(ctx, job)
		if err != nil {
			return err
		}
		output, err := fn(ctx, job, input)
		if err != nil {
			return err
		}
		return encode(job, output)
	}
}

// BatchOptions holds the settings of a batch handler. The first limit that is reached starts a batch.
type BatchOptions struct {
	// Size is the most tasks in one batch, from 1 to 65,536. It is required.
	Size int

	// Wait is how long the first task of a batch waits for others. Default: 50 ms.
	Wait time.Duration

	// MaxBytes is the most input bytes in one batch. A larger task runs alone. Default: no limit.
	MaxBytes uint64

	// Concurrency counts batches here. The worker holds up to Size times Concurrency tasks, plus Prefetch.
	HandlerOptions
}

// BatchItem is one task of a batch. The handler sets either Output or Err.
type BatchItem[In, Out any] struct {
	Job    *Job
	Input  In
	Output Out
	Err    error // fails this task alone, as if a handler of single tasks had returned it
}

// HandleBatch is like Handle, but passes several tasks to one call of fn. Producers still submit single tasks and get single results.
// The tasks of a batch have the same flow key.
//
// If fn returns an error or panics, the tasks go back to their queue without losing an attempt, and each then runs alone. That keeps
// one bad task from failing the others. Calls and at-most-once tasks cannot run again, so they fail with their batch.
//
// ctx ends only when all tasks of the batch have been stopped. The tasks that you submit with it are children of the first task.
func (t *TaskType[In, Out]) HandleBatch(w *Worker, fn func(ctx context.Context, batch []BatchItem[In, Out]) error, options BatchOptions) {
	decode, encode := inputDecoder[In](), outputEncoder[Out]()
	h := &handler{size: options.Size, takesBlob: isBlob[In]()}
	h.batches = newBatcher(h, orDefault(options.Wait, 50*time.Millisecond), options.MaxBytes)
	h.backlog = h.batches
	h.call = func(ctx context.Context, batch *Job) error {
		items := make([]BatchItem[In, Out], 0, len(batch.from.members))
		for _, job := range batch.from.members {
			if cause := job.stopped.Load(); cause != nil && job.failure == nil { // it was given back or cancelled before the batch began
				job.failure = classify(cause)
			}
			if job.failure != nil {
				continue
			}
			if input, err := decode(ctx, job); err != nil {
				job.failure = classify(err)
			} else {
				items = append(items, BatchItem[In, Out]{Job: job, Input: input})
			}
		}
		if len(items) == 0 {
			return nil
		}
		if err := fn(ctx, items); err != nil {
			return err
		}
		for _, item := range items {
			if item.Err == nil {
				item.Err = encode(item.Job, item.Output)
			}
			item.Job.failure = classify(item.Err)
		}
		return nil
	}
	err := requireFunction(fn != nil)
	if options.Size < 1 || options.Size > creditMax || options.Wait < 0 {
		err = fmt.Errorf("BatchOptions.Size must be from 1 to %d, and Wait cannot be negative", creditMax)
	}
	options.Concurrency = orDefault(options.Concurrency, 1)
	h.register(w, t.name, t.defaults, options.HandlerOptions, err)
}

func requireFunction(given bool) error {
	if !given {
		return errors.New("the function is nil")
	}
	return nil
}

// misfit is the error for a task's own input or output. It makes a dead letter, because a newer worker may be able to run the task.
func misfit(format string, args ...any) *Error {
	return &Error{Code: ErrInvalidInput, Message: fmt.Sprintf(format, args...), origin: fromCodec}
}

func inputDecoder[In any]() func(context.Context, *Job) (In, error) {
	decode := decoderOf[In](unmarshalArguments)
	_, isRaw := any(new(In)).(*Raw)
	isJSON := !isRaw && !isBlob[In]()
	return func(ctx context.Context, job *Job) (input In, err error) {
		if codec := job.Header("codec"); codec != "" && codec != "json" && isJSON {
			return input, misfit("%s: the sender used the codec %q, but this worker expects JSON", job.Type(), codec)
		}
		if job.Header("hillock-inputs") != "" && isJSON {
			return input, misfit("%s: only a Python worker can take the results of earlier workflow steps; use si() for this step", job.Type())
		}
		encoded, err := job.takeInput()
		if err != nil {
			return input, err
		}
		if input, err = decode(ctx, job.client(), encoded); err != nil {
			if bad := (undecodable{}); errors.As(err, &bad) {
				return input, misfit("%s: invalid input: %v", job.Type(), bad.error)
			}
		}
		return input, err
	}
}

func outputEncoder[Out any]() func(*Job, Out) error {
	encode := encoderOf[Out](encodeValue)
	return func(job *Job, output Out) error {
		p, err := encode(output)
		if err != nil {
			return misfit("%s: invalid output: %s", job.Type(), asError(err, ErrInvalidInput).Message)
		}
		p, err = job.pack(p)
		job.output, job.outputKind = p.data, p.kind
		return err
	}
}

// register completes the handler from its options and from the defaults of its type, and adds it to the worker.
func (h *handler) register(w *Worker, name string, defaults []Option, options HandlerOptions, err error) {
	h.w, h.name, h.byQueue, h.backoff = w, name, options.ByQueue, options.Backoff
	h.concurrency, h.window = options.Concurrency, options.Concurrency*h.size+options.Prefetch
	h.running = map[*slot]struct{}{}
	if options.Prefetch == AutoPrefetch {
		err = errors.New("a batch handler cannot use AutoPrefetch; set Prefetch to a number")
	} else if min(options.Concurrency, options.Prefetch) < 0 || max(options.Concurrency, options.Prefetch, h.window) > creditMax {
		err = fmt.Errorf("Concurrency and Prefetch cannot be negative, and together they can hold at most %d tasks", creditMax)
	}
	if h.version = options.Version; h.version > 0 && h.batches != nil {
		err = errors.New("a batch handler cannot have a Version, because it has no steps")
	}
	params, paramsErr := paramsText(options.Params)
	o, optionsErr := resolveOptions(defaults)
	if err = errors.Join(err, paramsErr, optionsErr); err != nil {
		w.add(h, err)
		return
	}
	if h.maxAttempts, h.timeLimit = int(o.head.MaxAttempts), fromMilliseconds(o.head.ExecutionMs); o.head.Redelivery == wire.RedeliveryNever {
		h.maxAttempts = 1
	}
	own := &registration{handler: h, entry: wire.Entry{
		Service: name, ByQueue: options.ByQueue, Params: params, Vnets: slices.Clone(options.Namespaces), Cost: options.Cost,
		Hot: slices.Clone(options.Hot), CodeVersion: options.Version,
	}}
	if h.batches != nil {
		own.entry.Batch = uint32(h.size)
	}
	if size := len(wire.Marshal(&own.entry)); size > headMax {
		w.add(h, fmt.Errorf("its name and options take %d bytes, which is over the limit of %d", size, headMax))
	} else if queue := o.head.Queue; queue == "" || queue == name || options.ByQueue {
		w.add(h, nil, own)
	} else {
		shared := &registration{handler: h, entry: own.entry, routes: true}
		shared.entry.Service, shared.entry.ByQueue = queue, true
		w.add(h, nil, own, shared)
	}
}

var paramName = regexp.MustCompile(`^[A-Za-z_][\w.-]*$`)

// paramsText returns the parameters in the syntax of section 10 of the protocol.
func paramsText(params map[string]any) (string, error) {
	var list []string
	for name, value := range params {
		text, ok := paramValue(reflect.ValueOf(value))
		if !ok || !paramName.MatchString(name) {
			return "", fmt.Errorf("invalid parameter %q of type %T", name, value)
		}
		list = append(list, name+"="+text)
	}
	slices.Sort(list)
	return strings.Join(list, ", "), nil
}

func paramValue(v reflect.Value) (string, bool) {
	switch {
	case v.Kind() == reflect.String:
		text := strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(v.String())
		return `"` + text + `"`, !strings.ContainsFunc(text, unicode.IsControl)
	case v.Kind() == reflect.Bool:
		return strconv.FormatBool(v.Bool()), true
	case v.CanInt():
		return strconv.FormatInt(v.Int(), 10), true
	case v.CanUint():
		return strconv.FormatUint(v.Uint(), 10), true
	case v.CanFloat():
		return strconv.FormatFloat(v.Float(), 'g', -1, v.Type().Bits()), !math.IsNaN(v.Float()) && !math.IsInf(v.Float(), 0)
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.String:
		items, valid := make([]string, v.Len()), true
		for i := 0; i < len(items) && valid; i++ {
			items[i], valid = paramValue(v.Index(i))
		}
		return "[" + strings.Join(items, ", ") + "]", valid
	}
	return "", false
}
