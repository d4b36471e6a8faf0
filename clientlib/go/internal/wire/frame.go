// Frames: the header, the padding, and the checks of the payload part. See docs/protocol.md, section 1.

package wire

import (
	"bufio"
	"fmt"
	"hash/crc32"
	"io"
)

const (
	headerSize = 16
	maxFrame   = 5 << 20 // bytes after the header
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// CRC32C returns the checksum that the protocol uses for payloads.
func CRC32C(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

// withPayload is implemented by the messages that have a payload part. crc is nil if the message has no checksum.
type withPayload interface {
	payloadPart() (size uint64, crc *uint32)
}

// Frame is a verified frame. It owns its memory, so you may keep slices of Message and Payload.
type Frame struct {
	Kind        FrameKind
	Correlation uint32
	Message     Table
	Payload     []byte // without padding
}

// AppendFrame appends one frame to dst, and sets the CRC field of m if it has one. The caller must list the sizes of the payloads in m.
func AppendFrame(dst []byte, kind FrameKind, correlation uint32, m Table, payloads ...[]byte) []byte {
	if carrier, ok := m.(withPayload); ok {
		if _, crc := carrier.payloadPart(); crc != nil {
			*crc = 0
			for _, payload := range payloads {
				*crc = crc32.Update(*crc, castagnoli, payload)
			}
		}
	}
	start := len(dst)
	pad := func(b []byte) []byte { return append(b, make([]byte, (start-len(b))&7)...) }
	dst = pad(appendTable(append(dst, make([]byte, headerSize)...), m))
	metaSize := len(dst) - start - headerSize
	for _, payload := range payloads {
		dst = append(dst, payload...)
	}
	dst = pad(dst)
	le.PutUint32(dst[start:], uint32(len(dst)-start-headerSize))
	le.PutUint16(dst[start+4:], uint16(kind))
	le.PutUint32(dst[start+8:], uint32(metaSize))
	le.PutUint32(dst[start+12:], correlation)
	return dst
}

// Reader reads frames from a stream.
type Reader struct {
	in     *bufio.Reader
	header [headerSize]byte
	inside bool
}

// NewReader returns a Reader that buffers r.
func NewReader(r io.Reader) *Reader { return &Reader{in: bufio.NewReaderSize(r, 64<<10)} }

// Buffered returns the number of bytes that have arrived and that Next has not consumed.
func (r *Reader) Buffered() int { return r.in.Buffered() }

// InsideFrame reports whether Next has read a header, and waits for the rest of that frame. Call it from the stream's Read.
func (r *Reader) InsideFrame() bool { return r.inside }

// Next returns the next frame of a known kind. It fails with io.EOF if the stream ends between frames, with a *ProtocolError if the
// frame is invalid, or with the error of the stream. Do not use the Reader after an error.
func (r *Reader) Next() (Frame, error) {
	for {
		if _, err := io.ReadFull(r.in, r.header[:]); err != nil {
			return Frame{}, err
		}
		size, metaSize := le.Uint32(r.header[:]), le.Uint32(r.header[8:])
		if size > maxFrame {
			return Frame{}, &ProtocolError{ErrorCodeTooBig, fmt.Sprintf("a frame of %d bytes is over the limit of %d", size, maxFrame)}
		}
		if size%8 != 0 || metaSize%8 != 0 || metaSize > size {
			return Frame{}, &ProtocolError{ErrorCodeMalformed, fmt.Sprintf("invalid frame header: size %d, meta size %d", size, metaSize)}
		}
		body := make([]byte, size)
		r.inside = true
		_, err := io.ReadFull(r.in, body)
		if r.inside = false; err == io.EOF {
			return Frame{}, io.ErrUnexpectedEOF
		} else if err != nil {
			return Frame{}, err
		}
		f := Frame{Kind: FrameKind(le.Uint16(r.header[4:])), Correlation: le.Uint32(r.header[12:])}
		if f.Message = newMessage(f.Kind); f.Message == nil {
			continue
		}
		if err := f.decode(body[:metaSize], body[metaSize:]); err != nil {
			return Frame{}, err
		}
		return f, nil
	}
}

func (f *Frame) decode(meta, padded []byte) error {
	if err := Unmarshal(meta, f.Message); err != nil {
		return err
	}
	var size uint64
	var crc *uint32
	if carrier, ok := f.Message.(withPayload); ok {
		size, crc = carrier.payloadPart()
	}
	if (size+7)&^7 != uint64(len(padded)) {
		return &ProtocolError{ErrorCodeMalformed, fmt.Sprintf("%v lists %d bytes of payload, but has %d", f.Kind, size, len(padded))}
	}
	for _, b := range padded[size:] {
		if b != 0 {
			return &ProtocolError{ErrorCodeMalformed, fmt.Sprintf("the padding of %v is not zero", f.Kind)}
		}
	}
	f.Payload = padded[:size:size]
	if crc != nil && *crc != CRC32C(f.Payload) {
		return &ProtocolError{ErrorCodeIntegrityMismatch, fmt.Sprintf("the payload of %v does not match its checksum", f.Kind)}
	}
	return nil
}
