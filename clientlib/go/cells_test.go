// What a client is told about a namespace that its cell does not serve, and frames for a broker with small log batches.

package hillock

import (
	"fmt"
	"strings"
	"testing"

	"hillock.invalid/hillock/internal/wire"
)

func TestATaskThatTheBrokerHasTurnedAwayIsNotInDoubt(t *testing.T) {
	submissions := 0
	c := scriptedPeer(t, func(f wire.Frame) []byte {
		if f.Kind != wire.FrameKindSubmit {
			return nil
		}
		if submissions++; submissions == 1 {
			return wire.AppendFrame(nil, wire.FrameKindGoodbye, 0, &wire.Goodbye{Refused: true})
		}
		return wire.AppendFrame(nil, wire.FrameKindError, f.Correlation,
			&wire.Error{Code: wire.ErrorCodePermission, Kind: uint16(wire.FrameKindSubmit)})
	})
	_, err := typeOf[int, int](t).Submit(testContext(t), c, 1)
	failsWith(t, err, ErrPermission, "not submitted")
}

func TestAWaitNamesTheReasonWhyATaskIsUnavailable(t *testing.T) {
	item := wire.ResultItem{Task: 7, Code: wire.ErrorCodeUnavailable}
	failsWith(t, resultError(item, []byte("its namespace is paused"), false), ErrUnavailable, "task 7: its namespace is paused")
}

func TestKeyedTasksFitABrokerWithSmallBatches(t *testing.T) {
	ctx, _, c := withBroker(t, "--segment-size", "1MiB", "--batch-size", "256KiB")
	inputs := make([]keyedInput, 1000)
	for i := range inputs {
		inputs[i].Key = fmt.Sprint(strings.Repeat("k", 200), i)
	}
	got(typeOf[keyedInput, int](t).SubmitMany(ctx, c, inputs))(t)
	var reply struct {
		Stats []struct {
			Name  string
			Value float64
		}
	}
	succeeds(t, c.Request(ctx, "stats", nil, &reply))
	stats := map[string]float64{}
	for _, stat := range reply.Stats {
		stats[stat.Name] = stat.Value
	}
	same(t, int(stats["submits_total"]), len(inputs))
}
