// Tests of what renews Config.Timeout, and of what does not.

package hillock

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

func TestAnUploadThatNeverAdvancesEndsTheCall(t *testing.T) {
	url := listenScripted(t, func(f wire.Frame) []byte {
		switch m := f.Message.(type) {
		case *wire.Hello:
			return welcomeFrame(wire.Welcome{})
		case *wire.BlobPut:
			time.Sleep(20 * time.Millisecond)
			return wire.AppendFrame(nil, wire.FrameKindBlobState, 0, &wire.BlobState{Upload: m.Upload, Number: 1, Credit: 1})
		case *wire.BlobChunk:
			time.Sleep(20 * time.Millisecond)
			return bytes.Repeat([]byte{0xff}, 16) // no frame, so the client reconnects
		}
		return nil
	})
	c := connectWith(t, Config{URL: url, Timeout: 3 * time.Second})

	ctx, cancel := context.WithCancel(context.Background())
	defer time.AfterFunc(time.Minute, cancel).Stop()
	_, err := Define[Raw, Raw]("slow.Call").Call(ctx, c, noise(2*chunkMax), nil)
	failsWith(t, err, ErrTimeout)
}

func TestALargeSubmissionGivesUpWhileTheBrokerIsUnreachable(t *testing.T) {
	var isGone atomic.Bool
	url := listenScripted(t, func(f wire.Frame) []byte {
		if _, isHello := f.Message.(*wire.Hello); isHello && !isGone.Swap(true) {
			return welcomeFrame(wire.Welcome{})
		}
		return bytes.Repeat([]byte{0xff}, 16) // no frame, so the connection ends
	})
	c := connectWith(t, Config{URL: url, Timeout: 2 * time.Second})

	ctx, cancel := context.WithCancel(context.Background())
	defer time.AfterFunc(20*time.Second, cancel).Stop()
	_, err := Define[Raw, Raw]("slow.Large").Submit(ctx, c, noise(3<<20))
	failsWith(t, err, ErrTimeout)
	failsWith(t, err, ErrNotSubmitted)
}

func TestASubmissionTimesOutBeforeTheFirstConnection(t *testing.T) {
	c, err := NewClient(Config{URL: listenScripted(t, func(wire.Frame) []byte { return nil }), Timeout: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	_, err = Define[Raw, Raw]("slow.Small").Submit(context.Background(), c, noise(10))
	failsWith(t, err, ErrTimeout, ErrNotSubmitted)
}

func TestConfirmsOnASlowLinkRenewTheWaitForRoom(t *testing.T) {
	url := listenScripted(t, func(f wire.Frame) []byte {
		switch m := f.Message.(type) {
		case *wire.Hello:
			return welcomeFrame(wire.Welcome{TaskBlobAbove: 1 << 20})
		case *wire.Ping:
			if f.Kind == wire.FrameKindPing {
				return wire.AppendFrame(nil, wire.FrameKindPong, f.Correlation, m)
			}
		case *wire.Submit:
			time.Sleep(250 * time.Millisecond)
			receipt := wire.AppendFrame(nil, wire.FrameKindPing, receiptCorrelation, &wire.Ping{})
			runs := []wire.ConfirmRun{{FirstSeq: m.FirstSeq, FirstTask: m.FirstSeq, Count: 1}}
			return wire.AppendFrame(receipt, wire.FrameKindConfirms, 0, &wire.Confirms{Producer: m.Producer, Runs: runs})
		}
		return nil
	})
	c, kind := connectWith(t, Config{URL: url, Timeout: 2 * time.Second}), Define[Raw, Raw]("slow.Large")

	var all sync.WaitGroup
	for i := 0; i < 32; i++ { // the last one waits for four timeouts
		all.Add(1)
		go func() {
			defer all.Done()
			if _, err := kind.Submit(context.Background(), c, make(Raw, frameBytes+1)); err != nil {
				t.Error(err)
			}
		}()
	}
	all.Wait()
}
