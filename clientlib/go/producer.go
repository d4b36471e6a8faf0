// Submissions until the broker has confirmed them (section 5 of the protocol).
//
//  1. A submission keeps its sequence number and is sent again after each reconnect, so the broker creates its task exactly once.
//  2. A submission that has failed is never sent again. Its outcome is unknown if a copy may have reached the broker.
//  3. Of the submissions with one order key, only one frame is unanswered at a time. A refused one is therefore never overtaken.

package hillock

import (
	"bytes"
	"context"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

const (
	sequenceSpan    = 65536 // the broker refuses a sequence that is this far above the lowest unresolved one
	pendingBytesMax = 64 << 20
	uploadersMax    = 4
	largeSentMax    = 2       // unanswered payloads above frameBytes. More would clog the connection, and not be written sooner
	smallPayload    = 1 << 10 // the copy of a payload up to this size is reused
	spareBytesMax   = 2 << 20
)

type submissionState uint8

const (
	unsent submissionState = iota
	inFlight
	deferred // refused for now, or its payload is being uploaded
	resolved
)

// submission is one task on its way to the broker.
type submission struct {
	head       *head
	data       []byte
	content    *[]byte // what the client has uploaded for this task, in case the blob is collected before the task is accepted
	group      *submissionGroup
	prev, next *submission // the unresolved neighbours with the same order key
	err        *Error      // the outcome, or before that the last temporary refusal
	id         uint64
	sequence   uint64
	frame      uint32 // the correlation of the frame that carries it
	copies     int32  // how often it was sent without being refused
	state      submissionState
	reusable   bool // data goes to producer.spare afterwards
	hasTurn    bool // it is one of the largeSentMax
}

// size is the number of bytes that the submission keeps.
func (s *submission) size() int { return len(s.data) + len(orZero(s.content)) }

func (s *submission) isLarge() bool { return len(s.data) > frameBytes }

// submissionGroup is the submissions of one method call.
type submissionGroup struct {
	completion
	ctx   context.Context // of the goroutine that waits; nil until there is one
	timer *transitTimer   // of ctx; nil if that has a deadline
	async bool            // it comes from SubmitAsync
}

type producer struct {
	c      *Client
	number uint64

	open    []*submission // by sequence, from lowest on; nil once resolved
	space   []*submission // the array that open moves through
	lowest  uint64
	cursor  uint64        // the first sequence that flush has not looked at in this connection
	again   []*submission // before the cursor, and ready to be sent
	refused []*submission // they move to again when the timer fires
	lanes   map[lane]*submission

	inFlight, pending, pendingBytes int
	largeSent                       int
	asyncErr                        *Error // the first failure of SubmitAsync since the last Flush

	smallLine, largeLine waitingLine // for room. They are apart, so that a small task does not wait for the turn of a large one

	highestConfirmed   uint64
	movedBeforeConfirm time.Time // transit.movedAt at the last confirm

	tookNothing bool // the broker's GOODBYE has said that it accepted no task of that connection

	uploads   []*submission
	uploaders int

	spare      [][]byte // buffers for the copies of small payloads
	spareBytes int

	sizes    []uint32 // buffers for one frame
	payloads [][]byte
	keys     []byte
	flowKeys []byte
}

func newProducer(c *Client) *producer {
	p := &producer{c: c, lowest: 1, cursor: 1, lanes: map[lane]*submission{}}
	c.on[wire.FrameKindConfirms] = p.onConfirms
	c.onRefused[wire.FrameKindSubmit] = p.onRefused
	return p
}

func (p *producer) end() uint64 { return p.lowest + uint64(len(p.open)) }

func (p *producer) at(sequence uint64) *submission {
	if sequence < p.lowest || sequence >= p.end() {
		return nil
	}
	return p.open[sequence-p.lowest]
}

func (p *producer) hasRoom(s *submission) bool {
	return p.pending < p.c.config.MaxPending && p.pendingBytes < pendingBytesMax && (!s.isLarge() || p.largeSent < largeSentMax)
}

func (p *producer) endTurn(s *submission) {
	if s.hasTurn {
		s.hasTurn = false
		p.largeSent--
	}
}

// watch ties the group to the context of the goroutine that waits for it.
func (p *producer) watch(ctx context.Context, group *submissionGroup) {
	group.ctx, group.timer = ctx, p.c.timerOf(ctx)
}

// followLine renews the timeout of ctx with each confirm on a slow link, until one shows that the sequences below end have had their turn.
func (p *producer) followLine(ctx context.Context, end uint64) {
	timer := p.c.timerOf(ctx)
	if timer == nil {
		return
	}
	timer.advancedAt = func() (at time.Time) {
		if p.highestConfirmed < end {
			at = p.movedBeforeConfirm
		}
		return at
	}
}

// isNearItsEnd reports whether the goroutine that waits for the group gives up within that time.
func (p *producer) isNearItsEnd(group *submissionGroup, within time.Duration) bool {
	if group.ctx == nil {
		return false
	}
	end, _ := p.c.endOf(group.ctx)
	return time.Until(end) < within
}

// admit waits until there is room for the submission, and those that have waited longer have got theirs.
func (p *producer) admit(ctx context.Context, s *submission) *Error {
	c, line := p.c, &p.smallLine
	if s.isLarge() {
		line = &p.largeLine
	}
	switch {
	case c.over != nil:
		return c.over
	case ctx.Err() != nil:
		return c.interrupted(ctx, "a confirm")
	case p.hasRoom(s) && line.isEmpty():
		return nil
	}
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()

	// No later submission overtakes this one, so the confirms that renew its timeout come to an end.
	if timer := c.timerOf(ctx); timer != nil {
		before := timer.advancedAt
		timer.advancedAt = func() time.Time { return p.movedBeforeConfirm }
		defer func() {
			timer.advancedAt = before
			timer.restart(p.movedBeforeConfirm)
		}()
	}

	place, becomesFirst := line.join()
	defer line.leave(place)
	if !line.isFirst(place) {
		c.park(ctx, becomesFirst)
	}
	return c.waitUntil(ctx, "earlier submissions to be confirmed", func() bool {
		return line.isFirst(place) && p.hasRoom(s) && c.over == nil
	})
}

// offer queues the submissions in order. If it cannot, it fails those that are left and returns the reason.
func (p *producer) offer(ctx context.Context, group *submissionGroup, list []submission) *Error {
	for i := range list {
		if i == 0 || !p.hasRoom(&list[i]) {
			if err := p.admit(ctx, &list[i]); err != nil {
				err = err.withOutcome(false)
				for ; i < len(list); i++ {
					list[i].state, list[i].err = resolved, err
				}
				return err
			}
		}
		s := &list[i]
		s.group, s.sequence = group, p.end()
		group.open++
		p.push(s)
		p.pending++
		p.pendingBytes += s.size()
		if s.hasTurn = s.isLarge(); s.hasTurn {
			p.largeSent++
		}
		if s.head.lane.key != "" {
			if s.prev = p.lanes[s.head.lane]; s.prev != nil {
				s.prev.next = s
			}
			p.lanes[s.head.lane] = s
		}
		p.c.wake()
	}
	return nil
}

// push appends to open. At the end of the array it moves back to the start, so a steady load allocates nothing.
func (p *producer) push(s *submission) {
	if n := len(p.open); n == cap(p.open) {
		if len(p.space) < 2*n+1 {
			p.space = make([]*submission, max(4*n, 64))
		}
		copy(p.space, p.open)
		clear(p.open)
		p.open = p.space[:n]
	}
	p.open = append(p.open, s)
}

// copySmall replaces a small payload that belongs to the caller with a copy.
func (p *producer) copySmall(s *submission) {
	var buffer []byte
	if last := len(p.spare) - 1; last >= 0 {
		buffer, p.spare[last] = p.spare[last], nil
		p.spare, p.spareBytes = p.spare[:last], p.spareBytes-cap(buffer)
	}
	s.data = append(buffer[:0], s.data...)
	s.reusable = cap(s.data) > 0
}

// wait returns when all the submissions are resolved. When ctx ends, it withdraws those that are not.
func (p *producer) wait(ctx context.Context, group *submissionGroup, list []submission) {
	if group.open == 0 {
		return
	}
	ctx, cancel := p.c.withTimeout(ctx)
	defer cancel()
	p.watch(ctx, group)
	p.followLine(ctx, p.end())
	if group.wait(ctx, p.c); group.open == 0 {
		return
	}
	late := p.c.interrupted(ctx, "a confirm")
	for i := range list {
		if s := &list[i]; s.state != resolved {
			err := *orDefault(s.err, late)
			err.cause = late.cause
			p.fail(s, &err)
		}
	}
	p.advance()
}

func (p *producer) fail(s *submission, err *Error) {
	p.resolve(s, 0, err.withOutcome(s.copies > 0))
	if s.group.async && p.asyncErr == nil {
		p.asyncErr = s.err
	}
}

// resolve must be followed by advance.
func (p *producer) resolve(s *submission, id uint64, err *Error) {
	if s.state == inFlight {
		p.inFlight--
	}
	p.endTurn(s)
	p.pending--
	p.pendingBytes -= s.size()
	if s.reusable && p.spareBytes < spareBytesMax {
		p.spare, p.spareBytes = append(p.spare, s.data), p.spareBytes+cap(s.data)
	}
	p.open[s.sequence-p.lowest] = nil
	s.state, s.id, s.err, s.data, s.content = resolved, id, err, nil, nil
	if s.head.lane.key != "" {
		p.leaveLane(s)
	}
	s.group.finishOne()
}

func (p *producer) leaveLane(s *submission) {
	if s.prev != nil {
		s.prev.next = s.next
	}
	switch {
	case s.next != nil:
		if s.next.prev = s.prev; s.prev == nil && s.next.state == unsent && s.next.sequence < p.cursor {
			p.again = append(p.again, s.next)
		}
	case s.prev != nil:
		p.lanes[s.head.lane] = s.prev
	default:
		delete(p.lanes, s.head.lane)
	}
	s.prev, s.next = nil, nil
}

// advance forgets the resolved sequences at the front, and uses the room that has become free.
func (p *producer) advance() {
	for len(p.open) > 0 && p.open[0] == nil {
		p.open, p.lowest = p.open[1:], p.lowest+1
	}
	p.cursor = max(p.cursor, p.lowest)
	if p.cursor < p.end() || len(p.again) > 0 {
		p.c.wake()
	}
	p.c.notify()
}

func (p *producer) up(bool) {
	p.cursor, p.again, p.inFlight = p.lowest, nil, 0
	for _, s := range p.open {
		if s != nil && s.state == inFlight {
			s.state = unsent
		}
	}
}

func (p *producer) down(err *Error) {
	for _, s := range p.open {
		if p.tookNothing && s != nil && s.state == inFlight {
			s.state = unsent
			s.copies--
		}
	}
	p.tookNothing = false
	if p.c.over == nil {
		return
	}
	for _, s := range p.open {
		if s != nil {
			p.fail(s, err)
		}
	}
	p.advance()
}

func (p *producer) flush() {
	c, failed := p.c, false
	for p.inFlight < int(c.welcome.WindowMax) {
		var s *submission
		switch {
		case len(c.out) >= writeBytes:
			c.wake()
		case len(p.again) > 0:
			s, p.again = p.again[0], p.again[1:]
		case p.cursor < min(p.end(), p.lowest+sequenceSpan):
			s = p.at(p.cursor)
			if p.cursor++; s == nil {
				continue
			}
		}
		if s == nil {
			break
		}
		if s.state != unsent || s.prev != nil {
			continue
		}
		if err := p.unsupported(s.head); err != nil {
			p.fail(s, err)
			failed = true
			continue
		}
		p.sendFrom(s)
	}
	if failed {
		p.advance()
	}
}

// unsupported returns an error if the broker would ignore an option of this head.
func (p *producer) unsupported(h *head) *Error {
	switch {
	case h.flowOption != "" && !p.c.hasFlow():
		return tooOld(h.flowOption)
	case h.fields.Topic != "" && !p.c.hasSteps2():
		return needsSteps2("WithMessage")
	case h.fields.KeyWindowMs != 0 && !p.c.hasKeys():
		return newError(ErrUnsupported, "this broker is too old for WithKeyWindow; upgrade it to version 0.4.0 or later")
	}
	return nil
}

// keyedTasksMax is how many tasks a frame with keys may have, so that their records fit into one of the broker's log batches.
func keyedTasksMax(framePayloadMax, headBytes int) int {
	return (orDefault(framePayloadMax, 4<<20) - frameBytes - 4096) / (2*headBytes + 1536)
}

// sendFrom sends one frame, with this submission and the following ones that have the same head.
func (p *producer) sendFrom(first *submission) {
	most := min(frameItems, int(p.c.welcome.WindowMax)-p.inFlight, int(p.lowest+sequenceSpan-first.sequence))
	encoded, hasKeys := first.head.encoded, p.c.hasKeys()
	keyed, flowKeyed := first.head.keyBeside && hasKeys, first.head.flowBeside && hasKeys
	if first.head.alone(hasKeys) {
		most = 1
	} else if keyed || flowKeyed {
		most = min(most, frameBytes/len(encoded)) // the broker stores a head for each key
		most = min(most, keyedTasksMax(int(p.c.welcome.FramePayloadMax), len(encoded)))
	}
	if (first.head.keyBeside || first.head.flowBeside) && !hasKeys {
		encoded = wire.Marshal(&first.head.fields)
	}
	frame, size := uint32(first.sequence), 0
	p.sizes, p.payloads, p.keys, p.flowKeys = p.sizes[:0], p.payloads[:0], p.keys[:0], p.flowKeys[:0]
	for s := first; ; {
		s.state, s.frame = inFlight, frame
		s.copies++
		size += len(s.data)
		p.sizes, p.payloads = append(p.sizes, uint32(len(s.data))), append(p.payloads, s.data)
		if key := s.head.fields.Key; keyed {
			p.keys = append(append(p.keys, byte(len(key))), key...)
		}
		if key := s.head.fields.FlowKey; flowKeyed {
			p.flowKeys = append(append(p.flowKeys, byte(len(key))), key...)
		}
		s = p.at(s.sequence + 1)
		if len(p.sizes) >= most || s == nil || s.state != unsent || size+len(s.data) > frameBytes || !first.head.sharesFrame(s.head, hasKeys) {
			break
		}
	}
	p.inFlight += len(p.sizes)
	m := wire.Submit{Producer: p.number, FirstSeq: first.sequence, ResolvedBelow: p.lowest, Head: encoded, Sizes: p.sizes, Keys: p.keys,
		FlowKeys: p.flowKeys}
	p.c.send(wire.FrameKindSubmit, frame, &m, p.payloads...)
	clear(p.payloads)
}

func (p *producer) onConfirms(f wire.Frame) error {
	m := f.Message.(*wire.Confirms)
	for _, run := range m.Runs {
		var err *Error
		if run.Code != wire.ErrorCodeOk {
			err = refusal(run.Code, m.Text, m.RetryAfterMs).because(m.Reason, m.Subject)
		}
		for sequence := max(run.FirstSeq, p.lowest); sequence < p.end() && sequence-run.FirstSeq < uint64(run.Count); sequence++ {
			if s := p.at(sequence); s == nil || s.state != inFlight {
				continue
			} else if err != nil {
				p.refuse(s, err)
			} else {
				p.noteConfirm(s)
				p.resolve(s, run.FirstTask+sequence-run.FirstSeq, nil)
			}
		}
	}
	p.advance()
	return nil
}

func (p *producer) noteConfirm(s *submission) {
	p.highestConfirmed, p.movedBeforeConfirm = max(p.highestConfirmed, s.sequence), p.c.transit.movedAt
	s.group.timer.restart(p.movedBeforeConfirm)
}

func (p *producer) onRefused(frame uint32, m *wire.Error) {
	err := refusal(m.Code, m.Text, m.RetryAfterMs).because(m.Reason, m.Subject)
	first := p.lowest + uint64(int32(frame-uint32(p.lowest))) // the correlation is the lower half of the frame's first sequence
	for i := uint64(0); i < frameItems; i++ {
		if s := p.at(first + i); s != nil && s.state == inFlight && s.frame == frame {
			p.refuse(s, err)
		}
	}
	p.advance()
}

func (p *producer) refuse(s *submission, err *Error) {
	s.state, s.err = deferred, err
	s.copies-- // a copy in an earlier connection still counts
	p.inFlight--
	p.endTurn(s) // a full queue must not hold up the large tasks of others
	pause := orDefault(err.RetryAfter, 100*time.Millisecond)
	switch {
	case err.Code == ErrSpill && s.head.fields.Payload == wire.PayloadKindInline, err.Code == ErrNotFound && s.content != nil:
		if p.uploads = append(p.uploads, s); p.uploaders < uploadersMax {
			p.uploaders++
			p.c.spawn(p.upload)
		}
	// Shortly before the deadline, a clear refusal is better than a retry whose outcome may stay unknown.
	case !err.Code.temporary(), p.isNearItsEnd(s.group, pause+500*time.Millisecond):
		p.fail(s, err)
	default:
		if p.refused = append(p.refused, s); len(p.refused) == 1 {
			p.c.after(pause, func() {
				for _, s := range p.refused {
					p.retry(s)
				}
				p.refused = nil
			})
		}
	}
}

func (p *producer) retry(s *submission) {
	if s.state == deferred {
		if s.state = unsent; s.sequence < p.cursor {
			p.again = append(p.again, s)
		}
		p.c.wake()
	}
}

// upload stores the payloads that their queue accepts only as blobs, and those whose blob has been collected. Each gets one such retry.
func (p *producer) upload() {
	c := p.c
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(p.uploads) > 0 {
		s := p.uploads[0]
		if p.uploads = p.uploads[1:]; s.state == resolved {
			continue
		}
		content := s.data
		if s.content != nil {
			content = *s.content
		}
		content = bytes.Clone(content) // the submission can be withdrawn during the upload, and its bytes reused
		c.mu.Unlock()
		blob, err := c.storeBlob(c.closing, content)
		c.mu.Lock()
		switch {
		case s.state == resolved:
		case err != nil:
			p.fail(s, asError(err, ErrInternal))
			p.advance()
		default:
			p.pendingBytes += blobPayloadSize - s.size()
			s.head, s.data, s.content, s.err = s.head.forBlob(), blob.payload().data, nil, nil
			p.retry(s)
		}
	}
	p.uploaders--
}

// Flush waits until the broker has answered all tasks that were submitted before the call. It returns the first error among the
// submissions of SubmitAsync since the last Flush. If ctx ends first, the submissions continue.
func (c *Client) Flush(ctx context.Context) error {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	p, end := c.producer, c.producer.end()
	p.followLine(ctx, end)
	if err := c.waitUntil(ctx, "confirms", func() bool { return p.lowest >= end }); err != nil {
		return err
	}
	if err := p.asyncErr; err != nil {
		p.asyncErr = nil
		return err
	}
	return nil
}
