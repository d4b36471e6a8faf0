// Uploading a blob, and resuming the upload after a lost connection.

package hillock

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"math"

	"hillock.invalid/hillock/internal/wire"
)

const (
	chunkMax          = 256 << 10
	unacknowledgedMax = 64 << 20 // bytes of one upload, however much credit the broker grants
)

// PutBlob uploads everything that source yields, and returns once the blob is on the broker's disk. mediaType is optional. You can pass the
// Blob as the input of a task or call, or as the value of an event. Do that soon, or pin it: the broker deletes unreferenced blobs.
//
// The upload continues after a lost connection. If the broker has restarted, the upload starts over, which needs a source that can seek.
// With any other source it fails with ErrTransient. If ctx has no deadline, Config.Timeout limits each wait for the broker, and not the
// whole upload. A Read of source that blocks is not interrupted.
func (c *Client) PutBlob(ctx context.Context, source io.Reader, mediaType string) (Blob, error) {
	if err := checkMeta("the media type", len(mediaType)); err != nil {
		return Blob{}, err
	}
	u := &upload{source: source, put: wire.BlobPut{Size: math.MaxUint64, MediaType: mediaType}, hash: c.newUploadHash()}
	return u.run(transfer{c: c, ctx: ctx, news: newWakeup(), limited: true})
}

// storeBlob uploads a payload or result that is too large for a frame. The broker does not ask for content that it already has.
func (c *Client) storeBlob(ctx context.Context, data []byte) (Blob, error) {
	u := &upload{source: bytes.NewReader(data), put: wire.BlobPut{Size: uint64(len(data))}}
	if c.config.AlwaysUpload {
		u.hash = c.newUploadHash()
	} else {
		digest := sha256.Sum256(data)
		u.put.Digest = digest[:]
	}
	return u.run(transfer{c: c, ctx: ctx, news: newWakeup()})
}

func (c *Client) newUploadHash() hash.Hash {
	if c.config.AlwaysUpload {
		return crc32.NewIEEE()
	}
	return sha256.New()
}

type upload struct {
	transfer

	// Only the uploading goroutine uses these.
	source   io.Reader
	start    int64        // where the content begins in source; -1 if source cannot seek
	put      wire.BlobPut // has the size and digest once they are known
	hash     hash.Hash    // of what was read: a SHA-256 or a CRC; nil once the digest is known
	kept     []byte       // what was read and is not acknowledged
	keptFrom uint64       // the offset of kept in the content
	eof      bool
	sent     uint64
	ids      []uint32 // one for each BLOB_PUT: the broker refuses an id that it still knows from an earlier connection

	// Client.mu guards these.
	announced, answered bool // BLOB_PUT was sent on this connection, and was answered
	ended               bool // BLOB_END was sent on this connection
	state               wire.BlobState
}

func (u *upload) onState(m *wire.BlobState) {
	if !u.finished() {
		isCopying := u.answered && u.ended && m.Offset == u.state.Offset && m.Credit == u.state.Credit
		u.noteProgress(m.Offset, isCopying || m.Stored)
		u.state, u.answered = *m, true
		u.heard++
		u.news.fire()
	}
}

func (u *upload) finished() bool { return u.state.Stored || u.state.Code != wire.ErrorCodeOk }

func (u *upload) run(t transfer) (Blob, error) {
	u.transfer, u.start = t, -1
	if seeker, ok := u.source.(io.Seeker); ok {
		if at, err := seeker.Seek(0, io.SeekCurrent); err == nil { // A pipe has the method, too.
			u.start = at
		}
	}
	c, p := u.c, u.c.blobs
	c.mu.Lock()
	defer c.mu.Unlock()
	if timer := c.timerOf(u.ctx); timer != nil {
		u.isRepeat, timer.hasUploaded = timer.hasUploaded, true
	}
	if err := u.acquire(p.uploadSlots, "other uploads to finish"); err != nil {
		return Blob{}, err
	}
	u.put.Upload = c.nextNumber()
	p.uploads[u.put.Upload] = u
	defer func() {
		delete(p.uploads, u.put.Upload)
		p.abandoned = append(p.abandoned, u.ids...)
		if c.connected { // ahead of the next upload, which may need its place at the broker
			p.flush()
		}
		<-p.uploadSlots
	}()
	for !u.finished() {
		if err := u.step(); err != nil {
			return Blob{}, err
		}
	}
	m := &u.state
	if m.Code != wire.ErrorCodeOk {
		return Blob{}, refusal(m.Code, m.Text, m.RetryAfterMs).because(m.Reason, m.Subject)
	}
	// A CRC has been compared by the broker, which then names the content.
	_, usesCRC := u.hash.(hash.Hash32)
	isSame := usesCRC && u.eof && len(m.Digest) == sha256.Size || u.put.Digest != nil && bytes.Equal(m.Digest, u.put.Digest)
	if !isSame || m.Size != u.put.Size {
		return Blob{}, newError(ErrIntegrityMismatch, "the broker has confirmed a different blob than the one that was uploaded")
	}
	u.ids = u.ids[:len(u.ids)-1]
	return Blob{Digest: [32]byte(m.Digest), Size: m.Size}, nil
}

// step waits until there is something to do, and does one thing. The caller holds Client.mu.
func (u *upload) step() error {
	c, m := u.c, &u.state
	read := u.keptFrom + uint64(len(u.kept))
	limit := func() uint64 { return min(m.Credit, m.Offset+unacknowledgedMax) }
	if err := u.wait("the upload", func() bool {
		return u.finished() || c.connected && !u.announced || u.answered && !u.ended && (u.sent < limit() || u.sent >= read)
	}); err != nil {
		return err
	}
	switch {
	case u.finished():
		return nil
	case !u.announced:
		if _, usesCRC := u.hash.(hash.Hash32); usesCRC && !c.welcome.BlobCrc32 {
			u.changeToDigest()
		}
		delete(c.blobs.uploads, u.put.Upload)
		u.put.Upload, u.put.Number = c.nextNumber(), m.Number
		c.blobs.uploads[u.put.Upload], u.ids = u, append(u.ids, u.put.Upload)
		u.announced, u.ended, u.sent = true, false, 0
		c.send(wire.FrameKindBlobPut, u.put.Upload, &u.put)
		return nil
	case m.Offset > read || m.Offset < u.keptFrom && m.Offset != 0:
		return newError(ErrMalformed, "the broker asks for offset %d of an upload that is between %d and %d", m.Offset, u.keptFrom, read)
	case m.Offset < u.keptFrom:
		return u.unlocked(u.rewind)
	}
	u.kept, u.keptFrom, u.sent = u.kept[m.Offset-u.keptFrom:], m.Offset, max(u.sent, m.Offset)
	switch {
	case u.sent == read && u.eof:
		u.ended = true
		end := &wire.BlobEnd{Upload: u.put.Upload, Digest: u.put.Digest, Size: u.put.Size}
		if crc, usesCRC := u.hash.(hash.Hash32); usesCRC {
			end.Crc32, end.HasCrc32 = crc.Sum32(), true
		}
		c.send(wire.FrameKindBlobEnd, u.put.Upload, end)
	case u.sent == read:
		return u.unlocked(u.readMore)
	case u.sent < limit():
		chunk := u.kept[u.sent-u.keptFrom:][:min(read-u.sent, limit()-u.sent, uint64(max(c.welcome.BlobChunk, 1)))]
		c.send(wire.FrameKindBlobChunk, u.put.Upload, &wire.BlobChunk{Upload: u.put.Upload, Offset: u.sent, Size: uint32(len(chunk))}, chunk)
		u.sent += uint64(len(chunk))
	}
	return nil
}

// unlocked runs f, which uses the caller's source, without Client.mu.
func (u *upload) unlocked(f func() error) error {
	u.c.mu.Unlock()
	defer u.c.mu.Lock()
	return f()
}

func (u *upload) readMore() error {
	at := len(u.kept)
	if cap(u.kept)-at < chunkMax {
		u.kept = append(make([]byte, 0, 2*(at+chunkMax)), u.kept...)
	}
	n, err := u.source.Read(u.kept[at : at+chunkMax])
	if err != nil && err != io.EOF {
		return fmt.Errorf("cannot read the content of the blob: %w", err)
	}
	u.kept, u.eof = u.kept[:at+n], err == io.EOF
	if u.hash != nil {
		u.hash.Write(u.kept[at:])
		if u.eof {
			u.endHash()
		}
	}
	return nil
}

// endHash notes what is known once the whole source has been read.
func (u *upload) endHash() {
	u.put.Size = u.keptFrom + uint64(len(u.kept))
	if _, usesCRC := u.hash.(hash.Hash32); !usesCRC {
		u.put.Digest, u.hash = u.hash.Sum(nil), nil
	}
}

// changeToDigest is for a broker before 0.7.0. That one does not know the upload, so step rewinds if the kept bytes are not all of it.
func (u *upload) changeToDigest() {
	u.hash, u.state.Number = sha256.New(), 0
	u.hash.Write(u.kept)
	if u.eof && u.keptFrom == 0 {
		u.endHash()
	}
}

func (u *upload) rewind() error {
	if u.start < 0 {
		return newError(ErrTransient, "the broker has lost the upload, and its source cannot seek; upload it again")
	}
	if _, err := u.source.(io.Seeker).Seek(u.start, io.SeekStart); err != nil {
		return fmt.Errorf("cannot read the content of the blob again: %w", err)
	}
	if u.hash != nil {
		u.hash.Reset()
	}
	u.kept, u.keptFrom, u.eof = nil, 0, false
	return nil
}
