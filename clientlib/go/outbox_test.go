// What SubmitTx sends and refuses, with a fake transaction. tests/e2e/outbox_drivers has the tests with PostgreSQL.

package hillock

import (
	"context"
	"database/sql"
	"errors"
	"math"
	"reflect"
	"strings"
	"testing"

	"hillock.invalid/hillock/internal/wire"
)

const fakeRowID = "019b0000-0000-7000-8000-000000000001"

// fakeTx has the shape of a pgx.Tx, whose rows have a type of their own.
type fakeTx struct {
	written [][]any
	err     error
}

type fakeRow interface{ Scan(dest ...any) error }

func (tx *fakeTx) Commit(context.Context) error { panic("the library must not commit") }

func (tx *fakeTx) QueryRow(_ context.Context, _ string, args ...any) fakeRow {
	tx.written = append(tx.written, args)
	return tx
}

func (tx *fakeTx) Scan(dest ...any) error {
	*dest[0].(*string) = fakeRowID
	return tx.err
}

func TestOnlyATransactionFitsSubmitTx(t *testing.T) {
	for value, fits := range map[any]bool{new(sql.Tx): true, new(sql.DB): false, new(sql.Conn): false} {
		_, ok := value.(Tx)
		same(t, ok, fits)
	}
	_, err := typeOf[int, int](t).SubmitTx(testContext(t), (*sql.Tx)(nil), 1)
	same(t, errors.Is(err, ErrInvalidInput), true)
}

func TestAnOutboxRowKeeps64BitValuesAndAsksForARetention(t *testing.T) {
	tx := &fakeTx{}
	row, err := Define[uint64, int]("a.b", WithPriority(0)).
		SubmitVia(testContext(t), Pgx(tx), math.MaxUint64, WithFingerprint(math.MaxUint64))
	same(t, err, nil)
	same(t, row.ID, fakeRowID)
	same(t, tx.written, [][]any{{"a.b", []byte(`{"$args":[18446744073709551615]}`),
		`{"fingerprint":"18446744073709551615","priority":0,"retention_ms":600000}`}})
}

func TestEachFieldOfAHeadIsStoredInTheOutboxOrRefused(t *testing.T) {
	empty, _ := sqlOptions(wire.TaskHead{})
	for _, field := range reflect.VisibleFields(reflect.TypeOf(wire.TaskHead{})) {
		var h wire.TaskHead
		switch value := reflect.ValueOf(&h).Elem().FieldByIndex(field.Index); {
		case field.Name == "Type" || field.Name == "DedupKey": // an argument of its own, and the value of Dedup
			continue
		case value.CanUint():
			value.SetUint(1)
		case value.Kind() == reflect.String:
			value.SetString("a")
		case value.Kind() == reflect.Bool:
			value.SetBool(true)
		default:
			value.Set(reflect.MakeSlice(field.Type, 1, 1))
		}
		if stored, err := sqlOptions(h); err == nil && stored == empty {
			t.Errorf("%s is dropped", field.Name)
		}
	}
}

func TestAMistakeIsRefusedBeforeTheStatementRuns(t *testing.T) {
	ctx, tx := testContext(t), &fakeTx{}
	refused := func(err error, text string) {
		t.Helper()
		if !errors.Is(err, ErrNotSubmitted) || !strings.Contains(err.Error(), text) {
			t.Errorf("got %v, want %q", err, text)
		}
	}
	for text, option := range map[string]Option{
		"WithAfter;": WithAfter(1), "WithAfterFailure;": WithAfterFailure(), "WithGroup;": WithGroup("g"), "WithParent;": WithParent(1),
		"WithAfterGroup;": WithAfterGroup("g", 2), "WithFailFast;": WithFailFast(), "expected 0 to 31": WithPriority(32),
		"invalid schema": WithOutboxSchema("a$b"), "NUL": WithHeader("a", "\x00"), "not UTF-8": WithUnique("\xff"),
	} {
		_, err := typeOf[int, int](t).SubmitVia(ctx, Pgx(tx), 1, option)
		refused(err, text)
	}
	row, err := typeOf[Blob, int](t).SubmitVia(ctx, Pgx(tx), Blob{})
	refused(err, "pass the content itself")
	same(t, len(tx.written), 0)

	for _, row := range []OutboxTask[int]{row, typeOf[int, int](t).OutboxTask("17"), typeOf[int, int](t).OutboxTask(fakeRowID)} {
		_, err = row.Result(ctx, nil, nil)
		same(t, errors.Is(err, ErrInvalidInput), true)
	}
}

func TestTheErrorOfADriverIsWrapped(t *testing.T) {
	_, err := typeOf[int, int](t).SubmitVia(testContext(t), Pgx(&fakeTx{err: sql.ErrTxDone}), 1)
	same(t, errors.Is(err, sql.ErrTxDone), true)
}

func TestAStepWritesItsOutboxRowOnceAndATestWorkerDoesNotRunThatTask(t *testing.T) {
	tx, w, order, mail := &fakeTx{}, NewTestWorker(), typeOf[none, string](t), Define[int, int]("mail.send")
	mail.HandleTest(w, func(context.Context, *Job, int) (int, error) {
		t.Error("only a relay sends the row")
		return 0, nil
	})
	order.HandleTest(w, func(ctx context.Context, job *Job, _ none) (string, error) {
		id, err := Step(ctx, job, "mail", func(ctx context.Context) (string, error) {
			row, err := mail.SubmitVia(ctx, Pgx(tx), 1, WithIdempotencyKey(job.StepKey("mail")))
			return row.ID, err
		})
		if err != nil {
			return "", err
		}
		return id, Sleep(ctx, job, "pause", day)
	})
	task, err := order.SubmitTest(w, none{})
	same(t, err, nil)
	id, err := task.Result(testContext(t))
	same(t, []any{id, err, len(tx.written)}, []any{fakeRowID, nil, 1})
}
