// Submitting a task in the application's PostgreSQL transaction, as a row of the outbox.

package hillock

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"unicode/utf8"

	"hillock.invalid/hillock/internal/wire"
)

// Tx is a transaction of database/sql: a *sql.Tx, or a type that embeds one. A *sql.DB does not fit, because it would run the
// statement outside your transaction. A type that replaces the placeholders $1, $2 and $3 does not work, so for Bun, pass tx.Tx.
type Tx interface {
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
	Commit() error // never called
}

// Row is the result of a query that returns one row, such as a *sql.Row or a pgx.Row.
type Row interface{ Scan(dest ...any) error }

// QueryFunc runs a query that returns one row, in your transaction. It connects TaskType.SubmitVia to any PostgreSQL driver.
// SubmitVia may call it twice if the transaction has not written anything yet, unless it comes from Pgx.
type QueryFunc func(ctx context.Context, query string, args ...any) Row

// Pgx adapts a pgx.Tx for TaskType.SubmitVia. A pool or a connection does not fit.
func Pgx[R Row](tx interface {
	QueryRow(ctx context.Context, query string, args ...any) R
	Commit(ctx context.Context) error // never called
},
) QueryFunc {
	if tx == nil {
		return nil
	}
	return func(ctx context.Context, query string, args ...any) Row {
		return rowOfTx{tx.QueryRow(ctx, query, args...)}
	}
}

// rowOfTx tells SubmitVia that the query is known to run in a transaction.
type rowOfTx struct{ Row }

// outboxSettings apply whenever a task is written to an outbox, or is looked up there.
type outboxSettings struct {
	schema      string
	injectTrace func(context.Context) (traceparent, tracestate string)
}

// WithOutboxSchema names the PostgreSQL schema that SubmitTx, SubmitVia and TaskType.OutboxTask use. Default: "hillock".
// Submit still goes straight to the broker.
func WithOutboxSchema(name string) Option { return func(o *taskOptions) { o.outbox.schema = name } }

// WithOutboxTrace is the Config.InjectTrace of SubmitTx and SubmitVia, which have no client.
func WithOutboxTrace(inject func(ctx context.Context) (traceparent, tracestate string)) Option {
	return func(o *taskOptions) { o.outbox.injectTrace = inject }
}

var schemaPattern = regexp.MustCompile(`^[^\x00-\x1f$\\]+$`)

func (s outboxSettings) quotedSchema() (string, error) {
	name := orDefault(s.schema, "hillock")
	if !schemaPattern.MatchString(name) || len(name) > 63 {
		return "", newError(ErrInvalidInput,
			"invalid schema %q: a name has 1 to 63 bytes, and no '$', backslash or control character", name)
	}
	return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`, nil
}

// SubmitTx writes a task to the outbox, in your PostgreSQL transaction. The task exists exactly if the transaction commits, and
// `hillock outbox run` then sends it to the broker. SubmitTx needs no Client, works while the broker is down, and never commits.
//
// It refuses a Blob as the input, and WithAfter, WithAfterFailure, WithGroup, WithAfterGroup, WithParent, WithFailFast and WithMessage.
// In a handler, the task inherits as it does with Submit, but gets no parent.
//
// An *Error matches ErrNotSubmitted, and leaves the transaction usable. Any other error wraps that of your driver.
func (t *TaskType[In, Out]) SubmitTx(ctx context.Context, tx Tx, input In, options ...Option) (OutboxTask[Out], error) {
	if tx == nil || tx == (*sql.Tx)(nil) {
		return t.SubmitVia(ctx, nil, input, options...)
	}
	query := func(ctx context.Context, query string, args ...any) Row {
		return tx.QueryRowContext(ctx, query, args...)
	}
	if _, certain := tx.(*sql.Tx); certain {
		return t.submitRow(ctx, query, writeRow, input, options)
	}
	return t.SubmitVia(ctx, query, input, options...)
}

// SubmitVia is SubmitTx for a driver that does not use database/sql. If the query runs outside a transaction, the row is committed at
// once, and slog.Default() gets one warning.
//
//	task, err := Confirm.SubmitVia(ctx, hillock.Pgx(tx), order)
func (t *TaskType[In, Out]) SubmitVia(ctx context.Context, query QueryFunc, input In, options ...Option) (OutboxTask[Out], error) {
	return t.submitRow(ctx, query, writeRowAndWarn, input, options)
}

// rowWriter runs the SQL expression submit.
type rowWriter func(ctx context.Context, query QueryFunc, submit string, args []any) (id string, transaction sql.NullString, err error)

func writeRow(ctx context.Context, query QueryFunc, submit string, args []any) (id string, transaction sql.NullString, err error) {
	err = query(ctx, "SELECT "+submit+", pg_current_xact_id()::text", args...).Scan(&id, &transaction)
	return id, transaction, err
}

// firstWrite precedes the id of a transaction that had written nothing before. A third column would not fit the fake query of a unit test.
const firstWrite = "first "

var hasWarnedOfAutocommit atomic.Bool

// writeRowAndWarn warns once if the transaction ends with the statement. A function that queries a pool is a mistake, but it cannot be
// refused, because it looks the same as one that queries a connection in autocommit.
func writeRowAndWarn(ctx context.Context, query QueryFunc, submit string, args []any) (id string, transaction sql.NullString, err error) {
	statement := "SELECT " + submit + ", prefix || pg_current_xact_id()::text FROM (SELECT CASE WHEN " +
		"pg_current_xact_id_if_assigned() IS NULL THEN '" + firstWrite + "' ELSE '' END AS prefix OFFSET 0) AS evaluated_first"
	row := query(ctx, statement, args...)
	if err = row.Scan(&id, &transaction); err != nil {
		return id, transaction, err
	}

	var isFirstWrite bool
	transaction.String, isFirstWrite = strings.CutPrefix(transaction.String, firstWrite)
	_, isInTransaction := row.(rowOfTx)
	if isInTransaction || !isFirstWrite || hasWarnedOfAutocommit.Load() {
		return id, transaction, nil
	}

	// An error is not returned, because the row may be committed already. If it has aborted a transaction, the commit reports that.
	var current sql.NullString
	err = query(ctx, "SELECT pg_current_xact_id_if_assigned()::text").Scan(&current)
	hasEnded := err == nil && current != transaction
	if hasEnded && !hasWarnedOfAutocommit.Swap(true) {
		slog.Warn("hillock: the outbox query does not run in a transaction, so a rollback would not discard the task; " +
			"unless you intend that, begin one and pass it")
	}
	return id, transaction, nil
}

func (t *TaskType[In, Out]) submitRow(
	ctx context.Context, query QueryFunc, write rowWriter, input In, options []Option,
) (OutboxTask[Out], error) {
	schema, args, err := t.outboxRow(ctx, input, options)
	if err == nil && query == nil {
		err = newError(ErrInvalidInput, "the transaction is nil")
	}
	if err != nil {
		return OutboxTask[Out]{}, asError(err, ErrInvalidInput).withOutcome(false)
	}

	task := OutboxTask[Out]{name: t.name, schema: schema}
	task.ID, task.transaction, err = write(ctx, query, schema+".submit($1::text, $2::bytea, $3::text::jsonb)::text", args)
	if sqlState(err) == undefinedParameter {
		err = fmt.Errorf("%w; the transaction has dropped the arguments, so pass the *sql.Tx inside it, such as tx.Tx of Bun", err)
	}
	if err != nil {
		return OutboxTask[Out]{}, fmt.Errorf("cannot write %s to the outbox: %w", t.name, err)
	}
	return task, nil
}

const undefinedParameter = "42P02"

// sqlState returns PostgreSQL's code from an error of pgx, lib/pq or Bun's pgdriver, and otherwise "".
func sqlState(err error) string {
	var withState interface{ SQLState() string }
	if errors.As(err, &withState) {
		return withState.SQLState()
	}

	var withFields interface{ Field(byte) string }
	if errors.As(err, &withFields) {
		return withFields.Field('C')
	}
	return ""
}

// outboxRow returns the quoted schema, and the arguments of its function submit.
func (t *TaskType[In, Out]) outboxRow(ctx context.Context, input In, options []Option) (schema string, args []any, err error) {
	o, err := t.optionsFor(input, options)
	if err != nil {
		return "", nil, err
	}
	if schema, err = o.outbox.quotedSchema(); err != nil {
		return "", nil, err
	}
	from := inheritance{job: runningTask(ctx), flow: true}
	from.trace, from.traceState = traceOf(ctx, o.outbox.injectTrace)
	o.inherit &^= InheritParent // the relay cannot name a parent, because it does not hold that task
	h, err := newHead(t.name, o, from)
	if err != nil {
		return "", nil, err
	}
	stored, err := sqlOptions(h.fields)
	if err != nil {
		return "", nil, err
	}
	p, err := t.encode(input)
	if err != nil {
		return "", nil, err
	}
	if p.kind != wire.PayloadKindInline {
		return "", nil, newError(ErrInvalidInput, "an outbox cannot keep a blob alive; pass the content itself")
	}
	if p.data == nil { // drivers send nil as NULL
		p.data = []byte{}
	}
	return schema, []any{t.name, p.data, stored}, nil
}

// plainFields has the fields of a head that the SQL function takes as they are, with their names there.
var plainFields = map[string]string{
	"Priority": "priority",
	// begin generated: task options (tools/generate.py)
	"Queue": "queue", "Key": "key", "KeyWindowMs": "key_window_ms", "OrderKey": "order_key", "FlowKey": "flow_key", "Cost": "cost",
	"DebounceMaxMs": "debounce_max_ms", "DelayMs": "delay_ms", "ExpiresMs": "expires_ms", "ExecutionMs": "execution_ms",
	"CloseMs": "close_ms", "HeartbeatMs": "heartbeat_ms", "MaxAttempts": "max_attempts", "RetentionMs": "retention_ms",
	"Requirements": "requirements", "Hot": "hot", "Sticky": "sticky", "Trace": "trace", "Correlation": "correlation",
	// end generated
}

var dedupOptions = map[wire.Dedup]string{
	wire.DedupUnique: "unique", wire.DedupDebounce: "debounce", wire.DedupLatest: "latest", wire.DedupLatestCancel: "latest",
}

// optionNames has the fields of a head whose option has another name.
var optionNames = map[string]string{"OnFailure": "AfterFailure", "Topic": "Message"}

// sqlOptions returns the options of the SQL function as JSON. It refuses any field of the head that has no counterpart there.
func sqlOptions(h wire.TaskHead) (string, error) {
	options, texts := map[string]any{"priority": h.Priority}, []string{}
	fields := reflect.ValueOf(h)
	for i := 0; i < fields.NumField(); i++ {
		name, value := fields.Type().Field(i).Name, fields.Field(i)
		if value.IsZero() || (value.Kind() == reflect.Slice && value.Len() == 0) {
			continue
		}
		if value.Kind() == reflect.String {
			texts = append(texts, value.String())
		}
		switch {
		case plainFields[name] != "":
			options[plainFields[name]] = value.Interface()
		case name == "Type" || name == "DedupKey":
		case name == "Fingerprint":
			options["fingerprint"] = strconv.FormatUint(h.Fingerprint, 10)
		case name == "Redelivery" && h.Redelivery == wire.RedeliveryNever:
			options["never_again"] = true
		case name == "Dedup":
			if options[dedupOptions[h.Dedup]] = h.DedupKey; h.Dedup == wire.DedupLatestCancel {
				options["cancel_running"] = true
			}
		case name == "Headers":
			headers := map[string]string{}
			for _, header := range h.Headers {
				headers[header.Name], texts = header.Value, append(texts, header.Name, header.Value)
			}
			options["headers"] = headers
		default:
			return "", newError(ErrInvalidInput, "an outbox does not support With%s", orDefault(optionNames[name], name))
		}
	}
	for _, text := range texts { // encoding/json would change the invalid bytes, and two keys could become one
		if !utf8.ValidString(text) || strings.ContainsRune(text, 0) {
			return "", newError(ErrInvalidInput, "PostgreSQL cannot store an option or header that contains NUL or is not UTF-8")
		}
	}
	text, err := json.Marshal(options)
	return string(text), err
}
