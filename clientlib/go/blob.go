// Blobs: their names, their pins, and the transfers in progress.

package hillock

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"strings"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

// Transfers of one client that run at the same time. Further ones wait. By default the broker allows a session 16 uploads and 32 reads.
const (
	uploadsMax   = 8
	downloadsMax = 30
)

// String returns the blob's name as the hillock command prints it: "sha256:" and the digest in hexadecimal.
func (b Blob) String() string { return "sha256:" + hex.EncodeToString(b.Digest[:]) }

// ParseBlob is the reverse of [Blob.String]. The prefix is optional. The result has no size, which is enough to open or pin the blob.
// To submit it, get the size from [BlobReader.Blob] first.
func ParseBlob(name string) (Blob, error) {
	digest, err := hex.DecodeString(strings.TrimPrefix(name, "sha256:"))
	if err != nil || len(digest) != len(Blob{}.Digest) {
		return Blob{}, newError(ErrInvalidInput, "invalid blob digest %q: expected 64 hexadecimal digits", name)
	}
	return Blob{Digest: [32]byte(digest)}, nil
}

type blobJSON struct {
	Digest string `json:"digest"`
	Size   uint64 `json:"size"`
}

// MarshalJSON encodes a Blob inside another value as the Python package does: {"digest": HEX, "size": BYTES}. The broker does not look
// into JSON, so such a reference does not keep the blob. Use [Client.PinBlob] for that.
func (b Blob) MarshalJSON() ([]byte, error) {
	return json.Marshal(blobJSON{hex.EncodeToString(b.Digest[:]), b.Size})
}

// UnmarshalJSON is the reverse of [Blob.MarshalJSON].
func (b *Blob) UnmarshalJSON(data []byte) error {
	var form *blobJSON
	if err := json.Unmarshal(data, &form); err != nil || form == nil {
		return err
	}
	parsed, err := ParseBlob(form.Digest)
	if err == nil {
		*b = Blob{Digest: parsed.Digest, Size: form.Size}
	}
	return err
}

// PinBlob keeps a blob even while no task, result, retained event or schedule refers to it. A blob can have 64 pins with different names.
func (c *Client) PinBlob(ctx context.Context, b Blob, pin string) error {
	return c.command(ctx, wire.Request{Verb: wire.VerbBlobPin, Spec: wire.Marshal(&wire.BlobInfo{Digest: b.Digest[:], Pin: pin})})
}

// UnpinBlob removes a pin.
func (c *Client) UnpinBlob(ctx context.Context, b Blob, pin string) error {
	return c.command(ctx, wire.Request{Verb: wire.VerbBlobUnpin, Spec: wire.Marshal(&wire.BlobInfo{Digest: b.Digest[:], Pin: pin})})
}

// transfer is what an upload and a download have in common.
type transfer struct {
	c       *Client
	ctx     context.Context
	news    wakeup
	limited bool // each wait is limited by Config.Timeout, unless ctx has a deadline
	heard   int  // frames received for it

	furthest uint64 // the highest offset that noteProgress has seen
	isRepeat bool   // the operation has uploaded its content before, so this does not advance it
}

// wait is Client.await. Every frame for the transfer restarts the time limit, since a cluster that copies a blob sends only keep-alives.
func (t *transfer) wait(what string, ready func() bool) *Error {
	for !ready() {
		ctx, cancel, heard := t.ctx, func() {}, t.heard
		if t.limited {
			ctx, cancel = t.c.withTimeout(ctx)
		}
		err := t.c.await(ctx, t.news, what, func() bool { return t.heard != heard || ready() })
		cancel()
		if err != nil {
			return err
		}
	}
	if t.ctx.Err() != nil {
		return t.c.interrupted(t.ctx, what)
	}
	return nil
}

// noteProgress restarts the timeout of the operation that this transfer is a part of, at a new highest offset or a keep-alive. The answer
// to the request that each reconnect repeats is neither.
func (t *transfer) noteProgress(offset uint64, isKeepAlive bool) {
	hasAdvanced := offset > t.furthest || isKeepAlive
	t.furthest = max(t.furthest, offset)
	if hasAdvanced && !t.isRepeat {
		t.c.timerOf(t.ctx).restart(time.Now())
	}
}

// acquire takes one of the slots. The caller holds Client.mu, which is released while it waits.
func (t *transfer) acquire(slots chan struct{}, what string) *Error {
	ctx, cancel := t.ctx, func() {}
	if t.limited {
		ctx, cancel = t.c.withTimeout(ctx)
	}
	defer cancel()
	t.c.mu.Unlock()
	select {
	case slots <- struct{}{}:
		t.c.mu.Lock()
		return nil
	case <-ctx.Done():
	case <-t.c.closing.Done():
	}
	t.c.mu.Lock()
	if ctx.Err() != nil {
		return t.c.interrupted(ctx, what)
	}
	return newError(ErrClosed, "the client is closed")
}

// blobs is the client's part for transfers. Client.mu guards it.
type blobs struct {
	c                          *Client
	uploadSlots, downloadSlots chan struct{}
	uploads                    map[uint32]*upload
	downloads                  map[uint32]*BlobReader
	abandoned                  []uint32 // uploads that the broker may still hold, to be ended once there is a connection
}

func newBlobs(c *Client) *blobs {
	p := &blobs{c: c, uploadSlots: make(chan struct{}, uploadsMax), downloadSlots: make(chan struct{}, downloadsMax),
		uploads: map[uint32]*upload{}, downloads: map[uint32]*BlobReader{}}
	c.on[wire.FrameKindBlobState] = func(f wire.Frame) error {
		m := f.Message.(*wire.BlobState)
		if u := p.uploads[m.Upload]; u != nil {
			u.onState(m)
		}
		return nil
	}
	c.on[wire.FrameKindBlobData] = func(f wire.Frame) error {
		m := f.Message.(*wire.BlobData)
		if r := p.downloads[m.Read]; r != nil {
			r.onData(m, f.Payload)
		}
		return nil
	}
	refused := func(correlation uint32, m *wire.Error) {
		if u := p.uploads[correlation]; u != nil {
			u.onState(&wire.BlobState{Code: m.Code, Text: m.Text, RetryAfterMs: m.RetryAfterMs,
				Reason: m.Reason, Subject: m.Subject})
		} else if r := p.downloads[correlation]; r != nil {
			r.stop(refusal(m.Code, m.Text, m.RetryAfterMs).because(m.Reason, m.Subject))
		}
	}
	for _, kind := range []wire.FrameKind{wire.FrameKindBlobPut, wire.FrameKindBlobChunk, wire.FrameKindBlobEnd, wire.FrameKindBlobGet} {
		c.onRefused[kind] = refused
	}
	return p
}

func (p *blobs) flush() {
	for _, id := range p.abandoned {
		p.c.send(wire.FrameKindBlobEnd, 0, &wire.BlobEnd{Upload: id, Abandon: true})
	}
	p.abandoned = nil
}

func (p *blobs) up(bool) {
	for _, r := range p.downloads {
		r.request()
	}
	for _, u := range p.uploads {
		u.news.fire()
	}
	p.c.wake()
}

func (p *blobs) down(*Error) {
	for _, r := range p.downloads {
		r.news.fire()
	}
	for _, u := range p.uploads {
		u.announced, u.answered = false, false
		u.news.fire()
	}
}
