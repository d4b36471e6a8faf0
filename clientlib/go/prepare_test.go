// Tests that a task's Start is reported only when nothing is left to wait for before its handler.

package hillock

import (
	"context"
	"testing"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

func TestATaskIsNotStartedWhileItWaitsForTheBroker(t *testing.T) {
	single := func(kind *TaskType[Raw, Raw]) func(*Worker) {
		return func(w *Worker) { kind.Handle(w, identity[Raw], HandlerOptions{}) }
	}
	batch := func(w *Worker) {
		Define[Raw, Raw]("a").HandleBatch(w, func(context.Context, []BatchItem[Raw, Raw]) error { return nil }, BatchOptions{Size: 1})
	}
	blob := Blob{Size: 1 << 20}.payload()

	for name, test := range map[string]struct {
		add      func(*Worker)
		input    payload
		attempt  uint32
		once     bool
		waitsFor wire.FrameKind
	}{
		"download":              {single(Define[Raw, Raw]("a")), blob, 1, false, wire.FrameKindBlobGet},
		"download_at_most_once": {single(Define[Raw, Raw]("a")), blob, 1, true, wire.FrameKindBlobGet},
		"download_of_a_batch":   {batch, blob, 1, false, wire.FrameKindBlobGet},
		"earlier_attempts":      {single(Define[Raw, Raw]("a", WithMaxAttempts(2))), payload{}, 3, false, wire.FrameKindRequest},
	} {
		t.Run(name, func(t *testing.T) {
			url, accepted := peer(t)
			c, _ := peerClient(t, url)
			p, w := welcome(t, accepted, 1), NewWorker(c, WorkerOptions{})
			defer p.Close()
			w.stopTimeout = time.Millisecond
			test.add(w)
			succeeds(t, w.start(testContext(t)))

			deliver := wire.Deliver{
				Entry: nextOfKind[*wire.Serve](t, p).Entries[0].ID, Once: test.once, StartFirst: true,
				Head:  wire.Marshal(&wire.TaskHead{Type: "a", Payload: test.input.kind}),
				Items: []wire.DeliverItem{{Task: 1, Attempt: test.attempt, Size: uint32(len(test.input.data))}},
			}
			got(p.Write(frame(wire.FrameKindDeliver, &deliver, test.input.data)))(t)
			same(t, got(p.frames.Next())(t).Kind, test.waitsFor)

			got(p.Write(frame(wire.FrameKindSignals, &wire.Signals{Items: []wire.SignalItem{{Signal: wire.SignalDrain}}})))(t)
			same(t, nextOfKind[*wire.Report](t, p).Items[0].Verb, wire.ReportVerbRelease)
		})
	}
}
