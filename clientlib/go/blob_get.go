// Downloading a blob as a stream, with resumption and the check of its digest.

package hillock

import (
	"bytes"
	"context"
	"crypto/sha256"
	"hash"
	"hash/crc32"
	"io"

	"hillock.invalid/hillock/internal/wire"
)

// readAhead is the number of bytes that the broker may send beyond those that were read.
const readAhead = 4 << 20

// BlobReader is the content of a blob, as an io.ReadCloser. You may call Close while another goroutine is in Read.
type BlobReader struct {
	transfer

	// Client.mu guards these.
	id        uint32
	blob      Blob
	mediaType string
	buffer    bytes.Buffer // received and not read
	received  uint64
	credit    uint64
	answered  bool // the last BLOB_GET
	complete  bool
	err       *Error

	// These do not change once bytes have been received.
	acceptsCRC  bool      // the digest comes from a message of the broker, so the broker's CRC may stand for it
	expectedCRC uint32    // counts if hash is a CRC
	hash        hash.Hash // of what was read
}

// OpenBlob starts to download a blob, and fails with ErrNotFound if the broker does not have it. You must close the reader.
//
// The download continues after a lost connection or a restart of the broker, and reads up to 4 MiB ahead. ctx applies to all reads. If
// it has no deadline, Config.Timeout limits each wait for the broker. A client runs 30 downloads at a time, and further ones wait.
func (c *Client) OpenBlob(ctx context.Context, b Blob) (*BlobReader, error) {
	return openBlob(transfer{c: c, ctx: ctx, news: newWakeup(), limited: true}, b, false)
}

// loadBlob downloads a payload or result that was too large for a frame.
func (c *Client) loadBlob(ctx context.Context, b Blob) ([]byte, error) {
	r, err := openBlob(transfer{c: c, ctx: ctx, news: newWakeup()}, b, true)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	// The size comes from the peer, so only a bounded part is allocated before the bytes have arrived.
	content := bytes.NewBuffer(make([]byte, 0, min(b.Size, 16<<20)+bytes.MinRead))
	if _, err := content.ReadFrom(r); err != nil {
		return nil, err
	}
	return content.Bytes(), nil
}

func openBlob(t transfer, b Blob, acceptsCRC bool) (*BlobReader, error) {
	c, r := t.c, &BlobReader{transfer: t, blob: b, credit: readAhead, acceptsCRC: acceptsCRC, hash: sha256.New()}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := r.acquire(c.blobs.downloadSlots, "other downloads to finish or be closed"); err != nil {
		return nil, err
	}
	r.id = c.nextNumber()
	c.blobs.downloads[r.id] = r
	r.request()
	if err := r.wait("the blob", func() bool { return r.heard > 0 || r.err != nil }); err != nil {
		r.stop(err)
	}
	if r.err != nil {
		return nil, r.err
	}
	return r, nil
}

// Blob returns the blob's digest and size.
func (r *BlobReader) Blob() Blob { return r.blob }

// MediaType returns the media type that the blob was uploaded with.
func (r *BlobReader) MediaType() string { return r.mediaType }

// Read implements io.Reader. It checks the digest before it returns the last bytes, and fails with ErrIntegrityMismatch or ErrDamaged if
// the content is wrong. Do not trust the earlier bytes until then.
func (r *BlobReader) Read(p []byte) (int, error) {
	n, last, err := r.take(p)
	if err != nil {
		return 0, err
	}
	if n > 0 {
		r.hash.Write(p[:n])
	}
	if !last {
		return n, nil
	}
	if !r.isIntact() {
		r.c.mu.Lock()
		defer r.c.mu.Unlock()
		r.c.send(wire.FrameKindBlobMore, 0, &wire.BlobMore{Read: r.id, Cancel: true, Damaged: true})
		r.stop(newError(ErrIntegrityMismatch, "blob %v was downloaded, but its content does not match its digest", r.blob))
		return 0, r.err
	}
	if n == 0 && (len(p) > 0 || r.blob.Size == 0) {
		return 0, io.EOF
	}
	return n, nil
}

func (r *BlobReader) isIntact() bool {
	if crc, usesCRC := r.hash.(hash.Hash32); usesCRC {
		return crc.Sum32() == r.expectedCRC
	}
	return [32]byte(r.hash.Sum(nil)) == r.blob.Digest
}

// Close ends the download. It always returns nil.
func (r *BlobReader) Close() error {
	r.c.mu.Lock()
	defer r.c.mu.Unlock()
	r.stop(newError(ErrClosed, "the blob reader is closed"))
	return nil
}

func (r *BlobReader) take(p []byte) (n int, last bool, err *Error) {
	r.c.mu.Lock()
	defer r.c.mu.Unlock()
	if err := r.wait("the blob", func() bool { return r.buffer.Len() > 0 || r.complete || r.err != nil }); err != nil {
		r.stop(err)
	}
	if r.err != nil {
		return 0, false, r.err
	}
	n, _ = r.buffer.Read(p)
	if credit := r.received - uint64(r.buffer.Len()) + readAhead; !r.complete && credit-r.credit >= readAhead/4 {
		r.credit = credit
		r.c.send(wire.FrameKindBlobMore, 0, &wire.BlobMore{Read: r.id, Credit: credit})
	}
	return n, r.complete && r.buffer.Len() == 0, nil
}

// request asks for the rest of the blob. The broker ends a read with its connection.
func (r *BlobReader) request() {
	r.answered = false
	r.c.send(wire.FrameKindBlobGet, r.id, &wire.BlobGet{Read: r.id, Digest: r.blob.Digest[:], Offset: r.received, Credit: r.credit})
}

// release frees the download's slot, and reports whether it still had one.
func (r *BlobReader) release() bool {
	p := r.c.blobs
	if p.downloads[r.id] == nil {
		return false
	}
	delete(p.downloads, r.id)
	<-p.downloadSlots
	return true
}

func (r *BlobReader) stop(err *Error) {
	if r.release() {
		r.c.send(wire.FrameKindBlobMore, 0, &wire.BlobMore{Read: r.id, Cancel: true})
	}
	if r.err == nil {
		r.err, r.buffer = err, bytes.Buffer{}
	}
	r.news.fire()
}

func (r *BlobReader) onData(m *wire.BlobData, data []byte) {
	if m.Code != wire.ErrorCodeOk {
		r.stop(refusal(m.Code, m.Text, 0))
		return
	}
	if r.heard == 0 {
		if r.mediaType = m.MediaType; r.blob.Size == 0 {
			r.blob.Size = m.Total
		}
	}
	if r.acceptsCRC && m.HasCrc32 && r.received == 0 {
		r.hash, r.expectedCRC = crc32.NewIEEE(), m.Crc32
	}
	r.heard++
	end := r.received + uint64(len(data))
	switch {
	case m.Total != r.blob.Size:
		r.stop(newError(ErrIntegrityMismatch, "blob %v has %d bytes, not %d", r.blob, m.Total, r.blob.Size))
	case m.Offset != r.received || end > min(r.credit, m.Total) || m.End && end != m.Total:
		r.stop(newError(ErrMalformed, "blob %v: the broker has sent %d bytes at offset %d, which were not asked for", r.blob, len(data),
			m.Offset))
	default:
		r.noteProgress(end, r.answered && len(data) == 0)
		r.answered = true
		r.buffer.Write(data)
		if r.received, r.complete = end, end == m.Total; r.complete {
			r.release()
		}
		r.news.fire()
	}
}
