// Administrative requests: the checks that all of them share, and the generic form.

package hillock

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strings"

	"hillock.invalid/hillock/internal/wire"
)

// ask sends a request, unless the broker is too old to understand all of it.
func (c *Client) ask(ctx context.Context, m wire.Request) (*wire.Reply, error) {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	if len(wire.Marshal(&m)) > 1<<20 {
		return nil, newError(ErrTooBig, "the request is larger than 1 MiB").withOutcome(false)
	}
	setsScratch := m.Settings != nil && m.Settings.Scratch > 0
	if what := flowPartOf(&m); what != "" || m.FromStep != "" || m.PassStep != "" || setsScratch {
		c.mu.Lock()
		err := c.ready(ctx)
		switch {
		case err != nil:
		case m.FromStep != "" && !c.hasSteps2():
			err = needsSteps2("a retry from a step")
		case m.PassStep != "" && !c.hasSteps4():
			err = needsSteps4("a retry that passes a step")
		case setsScratch && c.welcome.Features&wire.FeatureScratch == 0:
			err = newError(ErrUnsupported, "this broker is too old for a scratch queue; upgrade it to version 0.6.0 or later")
		case !c.hasFlow():
			err = tooOld(what)
		}
		c.mu.Unlock()
		if err != nil {
			return nil, err.withOutcome(false)
		}
	}
	return c.request(ctx, &m)
}

// command is ask for a reply without content.
func (c *Client) command(ctx context.Context, m wire.Request) error {
	_, err := c.ask(ctx, m)
	return err
}

// flowPartOf names a part of the request that a broker without the feature Flow would ignore or refuse, or returns "".
func flowPartOf(m *wire.Request) string {
	switch m.Verb {
	case wire.VerbQueueLimit, wire.VerbQueueLimits, wire.VerbQueueDemand:
		return "limits by flow key and the scaling signal"
	case wire.VerbScheduleAdd, wire.VerbScheduleSet:
		var info wire.ScheduleInfo
		var head wire.TaskHead
		if wire.Unmarshal(m.Spec, &info) == nil && wire.Unmarshal(info.Head, &head) == nil &&
			(head.FlowKey != "" || head.Cost != 0 || head.Dedup != wire.DedupNone) {
			return "a schedule with a flow key, a cost or deduplication"
		}
	}
	if s := m.Settings; s != nil && (s.Fair == int32(FairByKey) || max(s.DedupWindowMs, s.HistoryMs, s.FailureHistoryMs) > 0 ||
		max(s.Concurrency, s.KeyConcurrency, s.Rate, s.RateBurst, s.KeyRate, s.KeyRateBurst, s.HistoryPayload) > 0) {
		return "a queue's limits, fairness by key, dedup window or history"
	}
	if m.NewestFirst || m.Header+m.Worker+m.FlowKey+m.Target != "" || m.HasPayload || m.Verb == wire.VerbTaskRetry && m.State != 0 {
		return "the fields of this request"
	}
	return ""
}

// tablePointer is a pointer to a table of the wire schema.
type tablePointer[Spec any] interface {
	*Spec
	wire.Table
}

// askSpecs sends a request whose reply is a list of tables, and collects all its pages.
func askSpecs[Spec any, Pointer tablePointer[Spec]](ctx context.Context, c *Client, m wire.Request) (specs []Spec, err error) {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	for {
		reply, err := c.ask(ctx, m)
		if err != nil {
			return nil, err
		}
		for _, encoded := range reply.Specs {
			var spec Spec
			if err := wire.Unmarshal(encoded.Bytes, Pointer(&spec)); err != nil {
				return nil, badReply(err)
			}
			specs = append(specs, spec)
		}
		if reply.Next == 0 {
			return specs, nil
		}
		if reply.Next == m.Cursor {
			return nil, badReply("its cursor does not advance")
		}
		m.Cursor = reply.Next
	}
}

func badReply(cause any) error {
	return newError(ErrMalformed, "the broker's reply is invalid: %v", cause)
}

// Request sends any administrative request of the protocol, such as "task find" or "dlq redrive". Use it where there is no method.
// docs/protocol.md lists the verbs with their fields.
//
// fields is nil, a map or a struct with fields of the table Request. The reply is stored in reply, unless that is nil. Both are converted
// by the rules of encoding/json, and field names are those of the schema without underscores: from_ms is FromMs. Enums are numbers. Spec
// and each item of Specs are the table that belongs to the verb. An unknown field in the request is an error.
//
// Task ids do not fit a float64, so decode the reply into a struct. A list comes in pages: while Next in the reply is not 0, send the
// request again with that value as Cursor.
func (c *Client) Request(ctx context.Context, verb string, fields, reply any) error {
	m, err := requestOf(verb, fields)
	if err != nil {
		return newError(ErrInvalidInput, "request %q: %v", verb, err).withOutcome(false)
	}
	answer, err := c.ask(ctx, m)
	if err != nil || reply == nil {
		return err
	}
	specs := make([]wire.Table, len(answer.Specs))
	for i, spec := range answer.Specs {
		specs[i] = newSpec(m.Verb)
		if err := wire.Unmarshal(spec.Bytes, specs[i]); err != nil {
			return badReply(err)
		}
	}
	text, err := json.Marshal(struct {
		*wire.Reply
		Specs []wire.Table
	}{answer, specs})
	if err != nil {
		return badReply(err)
	}
	return json.Unmarshal(text, reply)
}

func requestOf(verb string, fields any) (wire.Request, error) {
	plain := strings.NewReplacer(" ", "", "_", "", "-", "").Replace
	number, wanted := wire.Verb(255), plain(verb)
	for number > 0 && !strings.EqualFold(plain(number.String()), wanted) {
		number--
	}
	if number == 0 {
		return wire.Request{}, errUnknownVerb
	}
	text, err := json.Marshal(fields)
	if err != nil {
		return wire.Request{}, err
	}
	// Tables are filled in over their defaults. The second pass finds out which of them were given.
	settings := wire.NewQueueSettings()
	form := struct {
		wire.Request
		Spec any
	}{wire.NewRequest(), newSpec(number)}
	form.Settings = &settings
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&form); err != nil {
		return wire.Request{}, err
	}
	var given struct{ Spec, Settings *struct{} }
	if err := json.Unmarshal(text, &given); err != nil {
		return wire.Request{}, err
	}
	m := form.Request
	if m.Verb = number; given.Settings == nil {
		m.Settings = nil
	}
	if given.Spec != nil {
		m.Spec = wire.Marshal(form.Spec.(wire.Table))
	}
	return m, nil
}

var errUnknownVerb = errors.New(`unknown verb; docs/protocol.md lists them, such as "queue list"`)

// newSpec returns the table that a verb has in Request.Spec and Reply.Specs.
func newSpec(verb wire.Verb) wire.Table {
	switch subject, _, _ := strings.Cut(verb.String(), "_"); {
	case verb == wire.VerbTaskWhy:
		return new(wire.WhyReason)
	case verb == wire.VerbWorkerShow:
		return new(wire.WorkerShow)
	case subject == "BLOB" || verb == wire.VerbTaskRerun:
		return new(wire.BlobInfo)
	case subject == "QUEUE":
		return Ptr(wire.NewFlowLimit())
	case subject == "TYPE":
		return Ptr(wire.NewTypeInfo())
	case subject == "CLUSTER":
		return Ptr(wire.NewMemberInfo())
	case subject == "SCHEDULE":
		return new(wire.ScheduleInfo)
	case subject == "REDRIVE":
		return new(wire.RedriveInfo)
	case subject == "GROUP":
		return new(wire.GroupInfo)
	case subject == "WORKER":
		return new(wire.BlockInfo)
	}
	return new(wire.AccessInfo)
}
