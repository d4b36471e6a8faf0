// The settings of a queue, and their conversion to and from the wire.

package hillock

import (
	"time"

	"hillock.invalid/hillock/internal/wire"
)

// Ptr returns a pointer to value, for the optional fields of [QueueSettings] and [KeyLimit].
func Ptr[T any](value T) *T { return &value }

// Rate limits deliveries. The zero value is no limit.
type Rate struct {
	Count int           // deliveries in each period
	Per   time.Duration // the period, from a second to a day; default: a second
	Burst int           // deliveries allowed at once after an idle time; default: Count
}

// Fairness selects which waiting task of one priority is next.
type Fairness int

const (
	FairOff         Fairness = iota // The oldest task.
	FairByPrincipal                 // The submitting principals take turns.
	FairByKey                       // The principals, and then their flow keys, take turns.
)

// Selection selects which of the matching workers gets a task.
type Selection int

const (
	SelectMostCredit Selection = iota // The worker with the most free capacity.
	SelectRoundRobin                  // The worker that has waited longest.
	SelectCheapest                    // The worker with the lowest HandlerOptions.Cost.
	SelectHot                         // A worker that has the value of WithHot in HandlerOptions.Hot.
	SelectSticky                      // The same worker for equal values of WithSticky.
	SelectRecent                      // As SelectMostCredit, but first a worker that has just completed a quick task.
)

// HistoryPayload selects which tasks keep their payload in the history.
type HistoryPayload int

const (
	HistoryPayloadOfFailures HistoryPayload = iota // Tasks that did not succeed.
	HistoryPayloadOfAll                            // All tasks.
	HistoryPayloadOfNone                           // No task.
)

// QueueSettings are the settings of a queue. [Client.SetQueue] leaves those unchanged that are nil. In the result of [Client.Queue], a
// field is nil only if the broker is too old to have it. The defaults given here can be changed in the broker's configuration.
type QueueSettings struct {
	Concurrency    *int       // the most tasks that all workers together hold at once; default 0: no limit
	KeyConcurrency *int       // the same for each flow key
	Rate           *Rate      // the limit on the queue's deliveries; default: none
	KeyRate        *Rate      // the same for each flow key
	Fair           *Fairness  // default: FairOff
	Selection      *Selection // default: SelectMostCredit

	LengthMax *int // the most unfinished tasks; more are refused with ErrQueueFull; default 0: no limit
	InlineMax *int // payloads of more bytes are accepted only as blobs; default 0: no limit

	MaxAttempts *int           // failed attempts after which a task becomes a dead letter; default: 5
	BackoffMin  *time.Duration // the delay before the first retry, which doubles with each failure; default: 1 second
	BackoffMax  *time.Duration // the longest delay before a retry; default: 5 minutes
	AtMostOnce  *bool          // a task whose worker is lost is not delivered again; default: false

	Lease       *time.Duration // how long a worker keeps a task without renewing its lease; default: 1 minute
	RenewByTask *bool          // only a report on the task renews its lease, and not the worker's connection; default: false
	Heartbeat   *time.Duration // a running task must report within this time; default 0: no limit
	Expiry      *time.Duration // a task expires if it has not started within this time; default 0: never

	Retention      *time.Duration  // how long a result is stored, unless the task sets its own retention; default: 0
	DedupWindow    *time.Duration  // how long an idempotency key is remembered; default 0: the broker's key_window
	History        *time.Duration  // how long a successful task stays in the history; default 0: the broker's setting
	FailureHistory *time.Duration  // the same for other tasks
	HistoryPayload *HistoryPayload // default: HistoryPayloadOfFailures
	Scratch        *bool           // plain lists leave out finished tasks, and a full history drops them first; default: false
}

// converter copies optional values to or from the wire, where -1 stands for nil. One list of fields serves both directions.
type converter struct {
	toWire bool
	err    error
}

func (s *QueueSettings) convert(x *converter, m *wire.QueueSettings) {
	convertNumber(x, "Concurrency", &s.Concurrency, &m.Concurrency)
	convertNumber(x, "KeyConcurrency", &s.KeyConcurrency, &m.KeyConcurrency)
	convertRate(x, "Rate", &s.Rate, &m.Rate, &m.RatePeriodMs, &m.RateBurst)
	convertRate(x, "KeyRate", &s.KeyRate, &m.KeyRate, &m.KeyRatePeriodMs, &m.KeyRateBurst)
	convertNumber(x, "Fair", &s.Fair, &m.Fair)
	convertNumber(x, "Selection", &s.Selection, &m.Selection)
	convertNumber(x, "LengthMax", &s.LengthMax, &m.LengthMax)
	convertNumber(x, "InlineMax", &s.InlineMax, &m.InlineMax)
	convertNumber(x, "MaxAttempts", &s.MaxAttempts, &m.MaxAttempts)
	convertNumber(x, "BackoffMin", &s.BackoffMin, &m.BackoffMinMs)
	convertNumber(x, "BackoffMax", &s.BackoffMax, &m.BackoffMaxMs)
	convertFlag(x, &s.AtMostOnce, &m.Redelivery)
	convertNumber(x, "Lease", &s.Lease, &m.LeaseMs)
	convertFlag(x, &s.RenewByTask, &m.Renew)
	convertNumber(x, "Heartbeat", &s.Heartbeat, &m.HeartbeatMs)
	convertNumber(x, "Expiry", &s.Expiry, &m.ExpiresMs)
	convertNumber(x, "Retention", &s.Retention, &m.RetentionMs)
	convertNumber(x, "DedupWindow", &s.DedupWindow, &m.DedupWindowMs)
	convertNumber(x, "History", &s.History, &m.HistoryMs)
	convertNumber(x, "FailureHistory", &s.FailureHistory, &m.FailureHistoryMs)
	convertNumber(x, "HistoryPayload", &s.HistoryPayload, &m.HistoryPayload)
	convertFlag(x, &s.Scratch, &m.Scratch)
}

// convertNumber converts a count, a choice or a duration. On the wire, durations are milliseconds.
func convertNumber[T ~int | ~int64, W int32 | int64](x *converter, name string, public **T, field *W) {
	_, isDuration := any(*public).(*time.Duration)
	switch {
	case x.toWire && *public != nil:
		value := int64(**public)
		if isDuration && value > 0 {
			value = int64(toMilliseconds(time.Duration(value)))
		}
		if *field = W(value); value < 0 || int64(*field) != value {
			x.err = newError(ErrInvalidInput, "%s is out of range: %v", name, **public).withOutcome(false)
		}
	case !x.toWire && *field >= 0 && isDuration:
		*public = Ptr(T(fromMilliseconds(uint64(*field))))
	case !x.toWire && *field >= 0:
		*public = Ptr(T(*field))
	}
}

func convertFlag(x *converter, public **bool, field *int32) {
	if x.toWire && *public != nil {
		if *field = 0; **public {
			*field = 1
		}
	} else if !x.toWire && *field >= 0 {
		*public = Ptr(*field != 0)
	}
}

func convertRate(x *converter, name string, public **Rate, count, periodMs, burst *int32) {
	if x.toWire && *public != nil {
		rate := **public
		if rate.Per == 0 {
			rate.Per = time.Second
		}
		convertNumber(x, name+".Count", Ptr(&rate.Count), count)
		convertNumber(x, name+".Per", Ptr(&rate.Per), periodMs)
		convertNumber(x, name+".Burst", Ptr(&rate.Burst), burst)
	} else if !x.toWire && *count == 0 {
		*public = &Rate{}
	} else if !x.toWire && *count > 0 {
		*public = &Rate{int(*count), fromMilliseconds(uint64(max(*periodMs, 1000))), int(max(*burst, 0))}
	}
}
