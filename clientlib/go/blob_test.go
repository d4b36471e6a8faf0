// Tests of uploads and downloads.

package hillock

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"io"
	"math/rand"
	"strings"
	"sync"
	"testing"
	"testing/iotest"

	"hillock.invalid/hillock/hillocktest"
	"hillock.invalid/hillock/internal/wire"
)

func noise(size int) []byte {
	content := make([]byte, size)
	rand.New(rand.NewSource(int64(size))).Read(content)
	return content
}

func blobOf(content []byte) Blob {
	return Blob{Digest: sha256.Sum256(content), Size: uint64(len(content))}
}

// tripwire is a source that calls trip once, when it has passed an offset.
type tripwire struct {
	io.ReadSeeker
	left int
	trip func()
}

func (s *tripwire) Read(p []byte) (int, error) {
	n, err := s.ReadSeeker.Read(p)
	if s.left -= n; s.left < 0 && s.trip != nil {
		s.trip()
		s.trip = nil
	}
	return n, err
}

type onlyReader struct{ io.Reader }

func TestBlobsOfAllSizesMakeTheRoundTrip(t *testing.T) {
	ctx, _, c := withBroker(t)
	for _, size := range []int{0, 1, 999, chunkMax, chunkMax + 1} {
		content := noise(size)
		blob := got(c.PutBlob(ctx, iotest.DataErrReader(bytes.NewReader(content)), "image/png"))(t)
		r := got(c.OpenBlob(ctx, got(ParseBlob(blob.String()))(t)))(t)
		if blob != blobOf(content) || r.Blob() != blob || r.MediaType() != "image/png" {
			t.Errorf("%d bytes: stored %v, opened %v as %q", size, blob, r.Blob(), r.MediaType())
		}
		if size < chunkMax {
			succeeds(t, iotest.TestReader(r, content))
		} else if !bytes.Equal(got(io.ReadAll(r))(t), content) {
			t.Errorf("%d bytes: the content differs", size)
		}
		r.Close()
		_, err := r.Read(make([]byte, 1))
		failsWith(t, err, ErrClosed)
	}
}

func TestBlobErrorsNameTheirCauseAndFreeTheirSlots(t *testing.T) {
	ctx, _, c := withBroker(t, "--blob-max", "1MiB")
	for i := 0; i <= downloadsMax; i++ { // more than the client or the broker would allow at once
		_, err := c.OpenBlob(ctx, blobOf([]byte("absent")))
		failsWith(t, err, ErrNotFound)
		_, err = c.PutBlob(ctx, io.MultiReader(bytes.NewReader(noise(10)), iotest.ErrReader(io.ErrUnexpectedEOF)), "")
		failsWith(t, err, io.ErrUnexpectedEOF)
	}
	_, err := c.PutBlob(ctx, bytes.NewReader(noise(2<<20)), "")
	failsWith(t, err, ErrTooBig)
	_, err = c.PutBlob(ctx, bytes.NewReader(nil), string(make([]byte, 300)))
	failsWith(t, err, "media")
	_, err = ParseBlob("sha256:12")
	failsWith(t, err, ErrInvalidInput)

	blob := got(c.PutBlob(ctx, bytes.NewReader(noise(10)), ""))(t)
	succeeds(t, c.PinBlob(ctx, blob, "keep"))
	spec := map[string]any{"Spec": map[string]any{"Digest": blob.Digest[:]}}
	failsWith(t, c.Request(ctx, "blob remove", spec, nil), ErrWrongState)
	succeeds(t, c.UnpinBlob(ctx, blob, "keep"))
	blob.Size++
	_, err = c.OpenBlob(ctx, blob)
	failsWith(t, err, ErrIntegrityMismatch, "has 10 bytes, not 11")
	succeeds(t, c.Request(ctx, "blob remove", spec, nil))

	var back struct{ File Blob }
	if succeeds(t, json.Unmarshal(got(json.Marshal(struct{ File Blob }{blob}))(t), &back)); back.File != blob {
		t.Errorf("from JSON: %v", back.File)
	}
}

func TestTransfersContinueAfterACutAndARestart(t *testing.T) {
	ctx, broker, _ := withBroker(t, "--session-grace", "2m")
	proxy := hillocktest.NewProxy(t, broker.URL())
	c, content := connect(t, proxy.URL()), noise(readAhead+3<<20)
	source := func(content []byte, trip func()) *tripwire {
		return &tripwire{bytes.NewReader(content), 2 << 20, trip}
	}

	if blob := got(c.PutBlob(ctx, onlyReader{source(content, proxy.Cut)}, ""))(t); blob != blobOf(content) {
		t.Errorf("after a cut: %v", blob)
	}
	seekable := source(content[:readAhead], broker.Restart)
	got(seekable.Seek(5, io.SeekStart))(t)
	if blob := got(c.PutBlob(ctx, seekable, ""))(t); blob != blobOf(content[5:readAhead]) {
		t.Errorf("after a restart: %v", blob)
	}
	_, err := c.PutBlob(ctx, onlyReader{source(content[1:], broker.Restart)}, "")
	failsWith(t, err, ErrTransient, "cannot seek")

	r := got(c.OpenBlob(ctx, blobOf(content)))(t)
	defer r.Close()
	var back bytes.Buffer
	for _, trouble := range []func(){proxy.Cut, broker.Restart} {
		got(io.CopyN(&back, r, 1<<20))(t)
		trouble()
	}
	if got(io.Copy(&back, r))(t); !bytes.Equal(back.Bytes(), content) {
		t.Error("the content differs")
	}

	cancellable, cancel := context.WithCancel(ctx)
	r = got(c.OpenBlob(cancellable, blobOf(content)))(t)
	_, err = c.PutBlob(cancellable, source(content[2:], cancel), "")
	failsWith(t, err, context.Canceled)
	_, err = io.ReadAll(r)
	failsWith(t, err, context.Canceled)
}

func TestManyLargeCallsTravelAsBlobs(t *testing.T) {
	ctx, broker, c := withBroker(t, "--blob-threshold", "1KiB")
	grow := Define[Raw, Raw]("grow")
	serving(t, broker.URL(), grow, nil, func(_ context.Context, _ *Job, in Raw) (Raw, error) { return append(in, '!'), nil })
	var calling sync.WaitGroup
	for i := 0; i < 2*downloadsMax; i++ {
		calling.Add(1)
		go func(content []byte) {
			defer calling.Done()
			if out, err := grow.Call(ctx, c, content, nil); err != nil || !bytes.Equal(out, append(content, '!')) {
				t.Errorf("%d bytes for %d: %v", len(out), len(content), err)
			}
		}(noise(2000 + i/2))
	}
	calling.Wait()
	var reply struct{ Specs []struct{ Size int } }
	if succeeds(t, c.Request(ctx, "blob list", nil, &reply)); len(reply.Specs) != 2*downloadsMax {
		t.Errorf("the broker has %d blobs", len(reply.Specs))
	}
}

func TestLargeTasksTravelInlineAndAFullQueueHoldsUpNoOthers(t *testing.T) {
	ctx, _, c := withBroker(t)
	full, large, content := Define[Raw, Raw]("full"), Define[Raw, Raw]("large"), Raw(noise(1<<20+1))
	succeeds(t, c.Request(ctx, "queue create", map[string]any{"Name": "full", "Settings": map[string]int{"LengthMax": 1}}, nil))
	for i := 0; i < 2+largeSentMax; i++ {
		got(full.SubmitAsync(ctx, c, content[1:]))(t)
	}
	got(large.SubmitMany(ctx, c, []Raw{content[1:], content[2:], content[3:], content}))(t)

	var reply struct{ Specs []struct{ Size int } }
	if succeeds(t, c.Request(ctx, "blob list", nil, &reply)); len(reply.Specs) != 1 || reply.Specs[0].Size != len(content) {
		t.Errorf("the broker has the blobs %v", reply.Specs)
	}
	succeeds(t, c.Request(ctx, "queue set", map[string]any{"Name": "full", "Settings": map[string]int{"LengthMax": 9}}, nil))
	succeeds(t, c.Flush(ctx))
}

func TestTasksAndQueuesReportTheSizesOfTheirPayloads(t *testing.T) {
	ctx, _, c := withBroker(t, "--blob-threshold", "1KiB")
	echo := Define[string, int]("sized")
	var total int64
	const envelope = 40 // the most that the JSON around the argument takes
	for _, letters := range []int64{100, 5000} {
		task := got(echo.Submit(ctx, c, strings.Repeat("x", int(letters))))(t)
		size := *got(c.ShowTask(ctx, task.ID))(t).PayloadBytes
		if size < letters || size > letters+envelope {
			t.Errorf("a string of %d letters takes %d bytes", letters, size)
		}
		total += size
	}
	if info := got(c.Queue(ctx, "sized"))(t); info.PayloadBytes == nil || *info.PayloadBytes != total {
		t.Errorf("a queue of %d bytes: got %+v", total, info)
	}
}

func TestWrongBlobFramesGiveErrors(t *testing.T) {
	ctx, blob, reported := testContext(t), blobOf([]byte("right")), make(chan bool, 1)
	for want, data := range map[Code]wire.BlobData{
		ErrIntegrityMismatch: {Size: 5, Total: 5, End: true},
		ErrMalformed:         {Size: 5, Total: 5, Offset: 1},
	} {
		data := data
		c := scriptedPeer(t, func(f wire.Frame) []byte {
			switch m := f.Message.(type) {
			case *wire.BlobGet:
				data.Read = m.Read
				return wire.AppendFrame(nil, wire.FrameKindBlobData, 0, &data, []byte("wrong"))
			case *wire.BlobMore:
				if m.Damaged {
					reported <- true
				}
			case *wire.BlobPut:
				return wire.AppendFrame(nil, wire.FrameKindBlobState, 0, &wire.BlobState{Upload: m.Upload, Offset: 1 << 63, Credit: 1<<64 - 1,
					Stored: data.End})
			}
			return nil
		})
		r, err := c.OpenBlob(ctx, blob)
		if err == nil {
			_, err = io.ReadFull(r, make([]byte, 5))
		}
		failsWith(t, err, want)
		_, err = c.PutBlob(ctx, bytes.NewReader([]byte("right")), "")
		failsWith(t, err, want)
	}
	<-reported
}

func TestCloseEndsEveryWait(t *testing.T) {
	ctx, c := testContext(t), scriptedPeer(t, func(wire.Frame) []byte { return nil })
	operations := []func() error{
		func() error { _, err := c.OpenBlob(ctx, Blob{}); return err },
		func() error { _, err := c.Directory(ctx, "", ""); return err },
		func() error { _, err := c.Publish(ctx, "n", 1, nil); return err },
		func() error { _, err := Subscribe[int](ctx, c, "n", nil); return err },
	}
	for i := 0; i <= uploadsMax; i++ { // The last one waits for a slot.
		operations = append(operations, func() error { _, err := c.PutBlob(ctx, bytes.NewReader(nil), ""); return err })
	}
	results := make(chan error)
	for _, operation := range operations {
		go func(operation func() error) { results <- operation() }(operation)
	}
	eventually(t, "all operations wait", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return len(c.blobs.downloads)+len(c.directory.open)+len(c.publisher.open)+len(c.subscriber.open)+len(c.blobs.uploads) == 4+uploadsMax
	})
	c.Close()
	for range operations {
		failsWith(t, <-results, ErrClosed)
	}
	for _, operation := range operations {
		failsWith(t, operation(), ErrClosed)
	}
}
