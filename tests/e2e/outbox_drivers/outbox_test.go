// SubmitTx with database/sql and lib/pq. scenarios_outbox_drivers.py provides PostgreSQL, the broker and the relay.

package outbox

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"math"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lib/pq"
	"hillock.invalid/hillock"
)

const trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"

var (
	ctx, cancel = context.WithTimeout(context.Background(), 2*time.Minute)
	db          = must(sql.Open("postgres", os.Getenv("DATABASE")))
	next        = hillock.Define[uint64, uint64]("math.next")
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func connect(t *testing.T, namespace string) *hillock.Client {
	c := must(hillock.Connect(ctx, hillock.Config{Namespace: namespace}))
	t.Cleanup(func() { c.Close() })
	return c
}

func serve[In, Out any](c *hillock.Client, kind *hillock.TaskType[In, Out], fn func(context.Context, *hillock.Job, In) (Out, error)) {
	w := hillock.NewWorker(c, hillock.WorkerOptions{})
	kind.Handle(w, fn, hillock.HandlerOptions{})
	check(w.Start(ctx))
}

func commit[In, Out any](ctx context.Context, kind *hillock.TaskType[In, Out], in In, options ...hillock.Option) hillock.OutboxTask[Out] {
	tx := must(db.Begin())
	row := must(kind.SubmitTx(ctx, tx, in, options...))
	check(tx.Commit())
	return row
}

func fails(t *testing.T, ctx context.Context, row hillock.OutboxTask[uint64], namespace string, code hillock.Code, text string) {
	t.Helper()
	if _, err := row.Result(ctx, connect(t, namespace), db); !errors.Is(err, code) || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want %v with %q", err, code, text)
	}
}

func TestASubmissionNeedsNoBroker(t *testing.T) {
	tx := must(db.Begin())
	must(tx.Exec("INSERT INTO orders (task) VALUES ($1)", must(next.SubmitTx(ctx, tx, math.MaxUint64-1)).ID))
	check(tx.Commit())
}

func TestAnotherProcessGetsTheResultFromTheUUIDButOnlyInTheNamespaceOfTheRelay(t *testing.T) {
	c, id := connect(t, "shop"), ""
	serve(c, next, func(_ context.Context, _ *hillock.Job, n uint64) (uint64, error) { return n + 1, nil })
	check(db.QueryRow("SELECT task FROM orders ORDER BY number").Scan(&id))
	if result := must(next.OutboxTask(id).Result(ctx, c, db)); result != math.MaxUint64 {
		t.Fatal(result)
	}
	fails(t, ctx, next.OutboxTask(id), "other", hillock.ErrNotFound, "task")
}

func TestAnOpenTransactionAndARollbackAreToldApart(t *testing.T) {
	tx := must(db.Begin())
	row := must(next.SubmitTx(ctx, tx, 1))
	must(db.Exec("SELECT pg_current_xact_id()")) // a later transaction ends first
	fails(t, ctx, row, "shop", hillock.ErrWrongState, "commit first")
	fails(t, ctx, next.OutboxTask(row.ID), "shop", hillock.ErrNotFound, "not committed yet")
	check(tx.Rollback())
	fails(t, ctx, row, "shop", hillock.ErrNotFound, "it was rolled back")
}

func TestAMistakeThatOnlyTheSQLFunctionFindsIsAnErrorOfTheDriverAndAbortsTheTransaction(t *testing.T) {
	tx := must(db.Begin())
	_, err := next.SubmitTx(ctx, tx, 1, hillock.WithQueue("a b"))
	if cause := new(pq.Error); !errors.As(err, &cause) || tx.Commit() == nil {
		t.Fatal(err)
	}
}

// formattingTx puts arguments only in the place of question marks, as the transaction of Bun does.
type formattingTx struct{ *sql.Tx }

func (tx formattingTx) QueryRowContext(ctx context.Context, query string, _ ...any) *sql.Row {
	return tx.Tx.QueryRowContext(ctx, query)
}

func TestATransactionThatDropsTheArgumentsGetsAdvice(t *testing.T) {
	tx := must(db.Begin())
	defer tx.Rollback()
	_, err := next.SubmitTx(ctx, formattingTx{tx}, 1)
	if cause := new(pq.Error); !errors.As(err, &cause) || !strings.Contains(err.Error(), "pass the *sql.Tx inside it") {
		t.Fatal(err)
	}
}

// countingTx has the methods of a pgx.Tx.
type countingTx struct {
	tx      *sql.Tx
	queries int
}

func (c *countingTx) Commit(context.Context) error { return c.tx.Commit() }

func (c *countingTx) QueryRow(ctx context.Context, query string, args ...any) *sql.Row {
	c.queries++
	return c.tx.QueryRowContext(ctx, query, args...)
}

// This test and the next must precede the warning, after which no call makes a second query.
func TestPgxGetsNoSecondQuery(t *testing.T) {
	counting := &countingTx{tx: must(db.Begin())}
	defer counting.tx.Rollback()
	must(hillock.Define[int, int]("known").SubmitVia(ctx, hillock.Pgx[*sql.Row](counting), 1))
	if counting.queries != 1 {
		t.Fatalf("got %d queries", counting.queries)
	}
}

func TestAFailureOfTheSecondQueryDoesNotFailACommittedRow(t *testing.T) {
	calls := 0
	failsSecond := func(ctx context.Context, query string, args ...any) hillock.Row {
		if calls++; calls == 2 {
			query = "SELECT 1 / 0"
		}
		return db.QueryRowContext(ctx, query, args...)
	}

	task, err := hillock.Define[int, int]("probed", hillock.WithOutboxSchema(`Idle "é"`)).SubmitVia(ctx, failsSecond, 1)
	if err != nil || task.ID == "" || calls != 2 {
		t.Fatalf("got %v and the id %q after %d queries", err, task.ID, calls)
	}
}

// poolAsTx fits hillock.Tx, as the wrappers of some libraries do even when they hold a pool.
type poolAsTx struct{ *sql.DB }

func (poolAsTx) Commit() error { return nil }

func TestAQueryOutsideATransactionWritesItsRowWithOneWarning(t *testing.T) {
	kind := hillock.Define[int, int]("outside", hillock.WithOutboxSchema(`Idle "é"`))
	rows := func() (count int) {
		check(db.QueryRow(`SELECT count(*) FROM "Idle ""é""".outbox WHERE type = 'outside'`).Scan(&count))
		return count
	}
	via := func(source interface {
		QueryRowContext(context.Context, string, ...any) *sql.Row
	},
	) error {
		_, err := kind.SubmitVia(ctx, func(ctx context.Context, query string, args ...any) hillock.Row {
			return source.QueryRowContext(ctx, query, args...)
		}, 1)
		return err
	}

	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	warnings := func() int { return strings.Count(logged.String(), "a rollback would not discard the task") }

	for _, end := range []func(*sql.Tx) error{(*sql.Tx).Rollback, (*sql.Tx).Commit} {
		tx := must(db.Begin())
		check(via(tx)) // the first write of the transaction
		must(kind.SubmitTx(ctx, struct{ *sql.Tx }{tx}, 1))
		check(end(tx))
	}
	if rows() != 2 || warnings() != 0 {
		t.Fatalf("got %d rows and %d warnings, want only the rows of the commit", rows(), warnings())
	}

	connection := must(db.Conn(ctx))
	defer connection.Close()
	check(via(connection))
	check(via(db))
	must(kind.SubmitTx(ctx, poolAsTx{db}, 1))
	if rows() != 5 || warnings() != 1 {
		t.Fatalf("got %d rows and %d warnings, want 5 and 1", rows(), warnings())
	}
}

type emptyRow struct{}

func (emptyRow) Scan(...any) error { return nil }

func TestAFakeQueryIsCalledOnceEvenIfItReturnsNoID(t *testing.T) {
	calls := 0
	_, err := hillock.Define[int, int]("fake").SubmitVia(ctx, func(context.Context, string, ...any) hillock.Row {
		calls++
		return emptyRow{}
	}, 1)
	if err != nil || calls != 1 {
		t.Fatalf("got %v after %d calls", err, calls)
	}
}

func TestARowThatTheBrokerRefusesGivesItsReason(t *testing.T) {
	fails(t, ctx, commit(ctx, hillock.Define[int, uint64]("shop.verified"), 1), "shop", hillock.ErrPermanent, "customer")
}

func TestAWaitEndsWithItsContextWithoutARelayAndFailsForAHeldRow(t *testing.T) {
	idle := next.With(hillock.WithOutboxSchema(`Idle "é"`))
	row := idle.OutboxTask(commit(ctx, idle, 1).ID)
	short, stop := context.WithTimeout(ctx, 100*time.Millisecond)
	defer stop()
	fails(t, short, row, "shop", hillock.ErrTimeout, "the relay has not sent")
	cancelled, stop := context.WithCancel(ctx)
	time.AfterFunc(100*time.Millisecond, stop)
	fails(t, cancelled, row, "shop", hillock.ErrCancelled, row.ID)
	must(db.Exec(`WITH moved AS (DELETE FROM "Idle ""é""".outbox RETURNING *)
		INSERT INTO "Idle ""é""".outbox_failed (seq, lane, created_at, id, state, error, type, options, payload)
		SELECT seq, lane, created_at, id, 'held', 'the reason', type, options, payload FROM moved`))
	fails(t, ctx, row, "shop", hillock.ErrWrongState, "held for an operator: the reason")
}

func TestATaskFromAHandlerInheritsTheTraceAndTheFlowKeyAndCanBeLarge(t *testing.T) {
	c, large := connect(t, "shop"), strings.Repeat("0123456789", 300_000)
	outer, inner := hillock.Define[int, string]("shop.outer"), hillock.Define[string, string]("shop.inner")
	serve(c, inner, func(_ context.Context, job *hillock.Job, in string) (string, error) {
		parent, _ := job.Trace()
		return fmt.Sprint(in == large, " ", parent, " ", job.FlowKey()), nil
	})
	serve(c, outer, func(ctx context.Context, _ *hillock.Job, _ int) (string, error) {
		return commit(ctx, inner, large).Result(ctx, c, db)
	})
	task := must(outer.Submit(ctx, c, 1, hillock.WithTrace(trace), hillock.WithFlowKey("ada")))
	if result := must(task.Result(ctx)); result != "true "+trace+" ada" {
		t.Fatal(result)
	}
}

type message struct {
	Big  uint64
	Text string
	Data []byte
}

func (m message) TaskOptions() []hillock.Option {
	return []hillock.Option{hillock.WithFlowKey("derived")}
}

func inject(context.Context) (string, string) { return trace, "a=b" }

func both[In any](t *testing.T, name string, in In, options ...hillock.Option) {
	direct := must(hillock.Connect(ctx, hillock.Config{Namespace: "default", InjectTrace: inject}))
	defer direct.Close()
	kind := hillock.Define[In, int](name, hillock.WithOutboxTrace(inject))
	must(kind.Submit(ctx, direct, in, options...))
	must(commit(ctx, kind, in, options...).Task(ctx, connect(t, "shop"), db))
}

func TestTasksAreSubmittedBothWaysForTheComparison(t *testing.T) {
	const long = time.Millisecond << 33
	queue := hillock.WithQueue("same")
	both(t, "same", message{math.MaxUint64, "h\u00e9 \"\U0001f600\" \x00", []byte{0, 255}})
	both(t, "same.options", 1, queue, hillock.WithPriority(0), hillock.WithIdempotencyKey("k"), hillock.WithOrderKey("o"),
		hillock.WithFlowKey("\U0001f600"), hillock.WithCost(math.MaxInt32), hillock.WithDelay(time.Millisecond), hillock.WithExpiry(long),
		hillock.WithHeartbeat(2*long), hillock.WithAttemptTimeout(3*long), hillock.WithTotalTimeout(4*long), hillock.WithRetention(5*long),
		hillock.WithMaxAttempts(7), hillock.WithAtMostOnce(), hillock.WithRequire(`gpu == "A100"`), hillock.WithHot("h"),
		hillock.WithSticky("s"), hillock.WithHeader("zebra", "\"\\\n"), hillock.WithHeader("a", ""), hillock.WithFingerprint(math.MaxUint64),
		hillock.WithKeyWindow(2*long))
	both(t, "same.unique", 1, queue, hillock.WithUnique("u"), hillock.WithRetention(0))
	both(t, "same.debounce", 1, queue, hillock.WithDebounce("d", time.Millisecond, long))
	both(t, "same.latest", 1, queue, hillock.WithLatest("l"), hillock.WithInherit(hillock.InheritNothing))
	both(t, "same.cancel", 1, queue, hillock.WithLatestCancel("c"))
	both(t, "same.large", hillock.Raw(bytes.Repeat([]byte{7}, 3<<20)), queue)
	both(t, "same.empty", hillock.Raw(nil), queue)
}
