// Tests of publishing and subscribing.

package hillock

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"hillock.invalid/hillock/hillocktest"
	"hillock.invalid/hillock/internal/wire"
)

// publishMany publishes the numbers below count from several goroutines.
func publishMany(ctx context.Context, t *testing.T, c *Client, eventType string, count int) {
	var publishing sync.WaitGroup
	for first := 0; first < 8; first++ {
		publishing.Add(1)
		go func(n int) {
			defer publishing.Done()
			for ; n < count; n += 8 {
				if _, err := c.Publish(ctx, eventType, n, nil); err != nil {
					t.Error(err)
				}
			}
		}(first)
	}
	publishing.Wait()
}

func TestEventsArriveWithTheirFields(t *testing.T) {
	ctx, _, c := withBroker(t)
	if p := got(c.Publish(ctx, "room.Heat", number{20}, &PublishOptions{Key: "hall", Retain: true}))(t); p != (Published{}) {
		t.Errorf("without a subscriber: %+v", p)
	}
	sub := got(Subscribe[number](ctx, c, "room.*", &SubscribeOptions{Retained: true}))(t)
	if e := got(sub.Next(ctx))(t); e.Type != "room.Heat" || e.Key != "hall" || e.Value.N != 20 || !e.Retained || e.AfterGap {
		t.Errorf("retained: %+v", e)
	}
	got(c.Publish(ctx, "room.Own", number{1}, &PublishOptions{Elsewhere: true}))(t)
	got(c.Publish(ctx, "room.Odd", Raw("not JSON"), nil))(t)
	newer := map[string]any{"n": 3, "added": true} // The subscriber's type lacks a field.
	if p := got(c.Publish(ctx, "room.Light", newer, &PublishOptions{Headers: map[string]string{"a": "b"}}))(t); p.Receivers != 1 {
		t.Errorf("with a subscriber: %+v", p)
	}
	got(c.Publish(ctx, "room.Heat", Raw(nil), &PublishOptions{Key: "hall", Retain: true}))(t)

	_, err := sub.Next(ctx)
	failsWith(t, err, "room.Odd")
	succeeds(t, sub.Err())
	if e := got(sub.Next(ctx))(t); e.Value.N != 3 || e.Headers["a"] != "b" || e.Retained || e.Empty {
		t.Errorf("live: %+v", e)
	}
	if e := got(sub.Next(ctx))(t); !e.Empty || e.Key != "hall" {
		t.Errorf("deletion: %+v", e)
	}

	waiting := make(chan error)
	for i := 0; i < 2; i++ {
		go func() {
			_, err := sub.Next(ctx)
			waiting <- err
		}()
	}
	sub.Close()
	failsWith(t, <-waiting, ErrClosed)
	failsWith(t, <-waiting, ErrClosed)
	if p := got(c.Publish(ctx, "room.Heat", 1, nil))(t); p.Receivers != 0 {
		t.Errorf("after Close: %+v", p)
	}

	_, err = c.Publish(ctx, "hillock.Mine", 1, nil)
	failsWith(t, err, ErrPermission, ErrNotSubmitted)
	_, err = c.Publish(ctx, "", 1, nil)
	failsWith(t, err, ErrInvalidInput, ErrNotSubmitted)
	_, err = Subscribe[Raw](ctx, c, "a.*.b", nil)
	failsWith(t, err, ErrInvalidInput)
	_, err = Subscribe[Raw](ctx, c, "a", &SubscribeOptions{QueueMax: -1})
	failsWith(t, err, ErrInvalidInput)
}

func TestLargeEventSurvivesAnInterruptedNext(t *testing.T) {
	ctx, _, c := withBroker(t)
	sub, content := got(Subscribe[Raw](ctx, c, "big", nil))(t), noise(2<<20)
	got(c.Publish(ctx, "big", Raw(content), nil))(t)
	for i := 0; i < downloadsMax; i++ {
		c.blobs.downloadSlots <- struct{}{}
	}
	got(c.Publish(ctx, "big", Raw("small"), nil))(t)
	interrupted, cancel := context.WithCancel(ctx)
	result := make(chan error)
	go func() {
		_, err := sub.Next(interrupted)
		result <- err
	}()
	eventually(t, "Next has taken the event", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return sub.state.held == 2 && len(sub.state.queue) == 1
	})
	cancel()
	failsWith(t, <-result, context.Canceled)
	<-c.blobs.downloadSlots
	if !bytes.Equal(got(sub.Next(ctx))(t).Value, content) {
		t.Error("the large event is lost")
	}
}

func TestFullSubscriptionResumesWithoutLoss(t *testing.T) {
	ctx, broker, c := withBroker(t, "--session-grace", "2m")
	proxy := hillocktest.NewProxy(t, broker.URL())
	slow := connect(t, proxy.URL())
	sub, left := got(Subscribe[int](ctx, slow, "n", nil))(t), got(Subscribe[int](ctx, slow, "left", nil))(t)
	const count = 3 * eventWindow
	publishMany(ctx, t, c, "n", count)
	eventually(t, "the window is full", func() bool {
		slow.mu.Lock()
		defer slow.mu.Unlock()
		return sub.state.held == eventWindow
	})
	proxy.Cut()
	left.Close()
	got(slow.Directory(ctx, "", ""))(t) // It has reconnected with no free credit.
	seen := map[int]bool{}
	for len(seen) < count {
		e := got(sub.Next(ctx))(t)
		if seen[e.Value] || e.AfterGap {
			t.Fatalf("repeated or after a gap: %+v", e)
		}
		seen[e.Value] = true
	}
	if p := got(c.Publish(ctx, "left", 1, nil))(t); p.Receivers != 0 {
		t.Error("the subscription that was closed during the outage is still there")
	}
}

func TestSubscriptionIsRenewedAfterARestart(t *testing.T) {
	ctx, broker, c := withBroker(t)
	sub := got(Subscribe[int](ctx, c, "n", &SubscribeOptions{Retained: true}))(t)
	got(c.Publish(ctx, "n", 1, &PublishOptions{Retain: true}))(t)
	got(sub.Next(ctx))(t)
	broker.Restart()
	got(c.Publish(ctx, "n", 2, nil))(t)
	first, second := got(sub.Next(ctx))(t), got(sub.Next(ctx))(t)
	if first.Value != 1 || !first.Retained || !first.AfterGap || second.Value != 2 || second.AfterGap {
		t.Errorf("got %+v and %+v", first, second)
	}
	c.Close()
	_, err := sub.Next(ctx)
	failsWith(t, err, ErrClosed)
	failsWith(t, sub.Err(), ErrClosed)
}

func TestOverflowIsCounted(t *testing.T) {
	ctx, _, c := withBroker(t)
	sub := got(Subscribe[int](ctx, c, "n", &SubscribeOptions{Overflow: OverflowReject, QueueMax: 4}))(t)
	rejected := 0
	for n := 0; n < eventWindow+10; n++ {
		rejected += got(c.Publish(ctx, "n", n, nil))(t).Rejected
	}
	for n := 0; n < eventWindow+4; n++ {
		if e := got(sub.Next(ctx))(t); e.Value != n {
			t.Fatalf("event %d is %d", n, e.Value)
		}
	}
	eventually(t, "the drops are reported", func() bool { return sub.Dropped() == 6 })
	if rejected != 6 {
		t.Errorf("%d events were rejected", rejected)
	}
}

func TestAFullSubscriptionDelaysOnlyTheClientsThatPublishToIt(t *testing.T) {
	ctx, broker, c := withBroker(t)
	sub, published := got(Subscribe[int](ctx, c, "n", &SubscribeOptions{QueueMax: 1}))(t), make(chan error, 2*eventWindow+1)
	publish := func(eventType string) {
		_, err := c.Publish(ctx, eventType, 0, nil)
		published <- err
	}
	for n := 0; n < 2*eventWindow; n++ {
		go publish("n")
	}
	eventually(t, "all are sent", locked(c, func() bool { return c.publisher.last == 2*eventWindow }))
	go publish("other")
	eventually(t, "the other event is sent", locked(c, func() bool { return c.publisher.last > 2*eventWindow }))
	got(c.Directory(ctx, "", ""))(t) // The broker has read the event, and still answers requests.
	got(connect(t, broker.URL()).Publish(ctx, "other", 0, nil))(t)
	same(t, locked(c, func() bool {
		for _, e := range c.publisher.open {
			if e.message.IDLo == c.publisher.last {
				return true
			}
		}
		return false
	})(), true)
	sub.Close()
	for n := 0; n < cap(published); n++ {
		succeeds(t, receive(t, published))
	}
}

func TestEventsDoNotPileUpWhileTheBrokerDoesNotRead(t *testing.T) {
	gate := make(chan struct{})
	defer close(gate)
	c := scriptedPeer(t, func(wire.Frame) []byte {
		<-gate
		return nil
	})
	const size = 1 << 18
	var err error
	for sent := 0; sent < 1000 && (err == nil || !strings.Contains(err.Error(), "to read earlier messages")); {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Millisecond)
		if _, err = c.Publish(ctx, "n", make(Raw, size), nil); errors.Is(err, ErrOutcomeUnknown) {
			sent++
		}
		cancel()
	}
	failsWith(t, err, ErrTimeout, ErrNotSubmitted)
	same(t, locked(c, func() bool { return len(c.out) < 4*writeBytes+2*size })(), true)
}

func TestDurableSubscriptionGetsEachEventOnceAcrossCuts(t *testing.T) {
	ctx, broker, c := withBroker(t)
	proxy := hillocktest.NewProxy(t, broker.URL())
	publisher := connect(t, proxy.URL())
	succeeds(t, c.AddSubscription(ctx, "audit", "order.*"))
	watcher, done := got(Subscribe[int](ctx, c, "order.*", nil))(t), make(chan bool)
	go func() {
		defer close(done)
		publishMany(ctx, t, publisher, "order.Paid", 120)
	}()
	for n := 1; n <= 120; n++ {
		if got(watcher.Next(ctx))(t); n%40 == 1 {
			proxy.Cut()
		}
	}
	<-done
	succeeds(t, c.RemoveSubscription(ctx, "audit", ""))
	got(c.Publish(ctx, "order.Paid", 0, nil))(t)
	if ready := got(c.Queue(ctx, "audit"))(t).Ready; ready != 120 {
		t.Errorf("the queue has %d tasks", ready)
	}
}

func TestEventsBeyondTheCreditAreRefusedAndMarkedAsAGap(t *testing.T) {
	head, connections := wire.Marshal(&wire.EventHead{Type: "n"}), 0
	c := scriptedPeer(t, func(f wire.Frame) []byte {
		if f.Kind != wire.FrameKindSubscribe {
			return nil
		}
		answer, events := wire.Subscribed{Subscription: f.Correlation}, wire.Events{Head: head, Sizes: make([]uint32, eventWindow+1)}
		if connections++; connections > 1 {
			answer.Resumed, answer.Delivered, events.Sizes = true, eventWindow+1, []uint32{0}
		}
		reply := wire.AppendFrame(nil, wire.FrameKindSubscribed, f.Correlation, &answer)
		return wire.AppendFrame(reply, wire.FrameKindEvents, f.Correlation, &events)
	})
	ctx := testContext(t)
	if e := got(got(Subscribe[Raw](ctx, c, "n", nil))(t).Next(ctx))(t); !e.AfterGap {
		t.Errorf("got %+v", e)
	}
}
