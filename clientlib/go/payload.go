// Payloads: how values become bytes, and when the bytes travel as a blob.

package hillock

import (
	"bytes"
	"context"
	"encoding/binary"
	"sync/atomic"

	"hillock.invalid/hillock/internal/wire"
)

// Raw is an input or output that is sent as it is, without JSON. Use it for your own encoding, such as Protocol Buffers.
type Raw []byte

// Blob identifies content that the broker stores. As the input or output type of a task, it passes the content by reference:
// the receiver gets the Blob, and reads the content when it needs it.
type Blob struct {
	Digest [32]byte // the SHA-256 of the content
	Size   uint64   // in bytes
}

// blobPayloadSize is the size of a payload that refers to a blob: its digest, its size, and eight zeros.
const blobPayloadSize = 48

type payload struct {
	kind wire.PayloadKind
	data []byte
}

func (b Blob) payload() payload {
	data := make([]byte, blobPayloadSize)
	copy(data, b.Digest[:])
	binary.LittleEndian.PutUint64(data[32:], b.Size)
	return payload{wire.PayloadKindBlob, data}
}

func (p payload) blob() (Blob, error) {
	if len(p.data) != blobPayloadSize {
		return Blob{}, newError(ErrMalformed, "a blob reference has %d bytes instead of %d", len(p.data), blobPayloadSize)
	}
	return Blob{Digest: [32]byte(p.data), Size: binary.LittleEndian.Uint64(p.data[32:])}, nil
}

// size is the size of the content.
func (p payload) size() uint64 {
	if p.kind == wire.PayloadKindBlob && len(p.data) == blobPayloadSize {
		return binary.LittleEndian.Uint64(p.data[32:])
	}
	return uint64(len(p.data))
}

// cutPayload splits the bytes of the next item off a frame's payload part, whose total size the frame reader has verified.
func cutPayload(rest *[]byte, size uint32) []byte {
	item := (*rest)[:size:size]
	*rest = (*rest)[size:]
	return item
}

// encodeRaw copies, because the client keeps a payload until the broker has acknowledged it.
func encodeRaw(v Raw) (payload, error) { return payload{data: bytes.Clone(v)}, nil }

func encodeWith(marshal func(any) ([]byte, error), v any) (payload, error) {
	switch v := v.(type) {
	case Raw:
		return encodeRaw(v)
	case Blob:
		return v.payload(), nil
	}
	data, err := marshal(v)
	if err != nil {
		return payload{}, newError(ErrInvalidInput, "cannot encode %T: %w", v, err)
	}
	return payload{data: data}, nil
}

// encodeArguments encodes the input of a task or call.
func encodeArguments(v any) (payload, error) { return encodeWith(marshalArguments, v) }

// encodeValue encodes a result or a yielded item.
func encodeValue(v any) (payload, error) { return encodeWith(marshalValue, v) }

// pack uploads a payload that is too large to travel inline. It is called without c.mu.
func (c *Client) pack(ctx context.Context, p payload) (payload, error) {
	return c.packAbove(ctx, p, &c.inlineMax)
}

// packAbove is pack with a limit that is known after the first WELCOME.
func (c *Client) packAbove(ctx context.Context, p payload, limit *atomic.Int64) (payload, error) {
	if err := c.firstWelcome(ctx); err != nil {
		return p, err
	}
	if p.kind != wire.PayloadKindInline || int64(len(p.data)) <= limit.Load() {
		return p, nil
	}
	blob, err := c.storeBlob(ctx, p.data)
	return blob.payload(), err
}

// content downloads a payload that is a blob. It is called without c.mu.
func (c *Client) content(ctx context.Context, p payload) ([]byte, error) {
	if p.kind != wire.PayloadKindBlob {
		return p.data, nil
	}
	blob, err := p.blob()
	if err != nil {
		return nil, err
	}
	return c.loadBlob(ctx, blob)
}

func (c *Client) decodeWith(ctx context.Context, unmarshal func([]byte, any) error, p payload, into any) (err error) {
	if blob, ok := into.(*Blob); ok {
		if p.kind == wire.PayloadKindBlob {
			*blob, err = p.blob()
		} else {
			*blob, err = c.storeBlob(ctx, p.data)
		}
		return err
	}
	data, err := c.content(ctx, p)
	if err != nil {
		return err
	}
	if raw, ok := into.(*Raw); ok {
		*raw = data
	} else if err := unmarshal(data, into); err != nil {
		return newError(ErrInvalidInput, "cannot decode the payload: %w", undecodable{err})
	}
	return nil
}

// undecodable tells a payload that does not fit its type from one that could not be downloaded.
type undecodable struct{ error }

func (u undecodable) Unwrap() error { return u.error }

func (c *Client) decodeArguments(ctx context.Context, p payload, into any) error {
	return c.decodeWith(ctx, unmarshalArguments, p, into)
}

func (c *Client) decodeValue(ctx context.Context, p payload, into any) error {
	return c.decodeWith(ctx, unmarshalValue, p, into)
}

// encoderOf returns an encoder for T. The one for Raw needs no conversion to an interface, which would allocate.
func encoderOf[T any](encode func(any) (payload, error)) func(T) (payload, error) {
	if raw, ok := any(encodeRaw).(func(T) (payload, error)); ok {
		return raw
	}
	return func(v T) (payload, error) { return encode(v) }
}

func decodeRaw(ctx context.Context, c *Client, p payload) (Raw, error) { return c.content(ctx, p) }

// decoderOf is the counterpart of encoderOf.
func decoderOf[T any](unmarshal func([]byte, any) error) func(context.Context, *Client, payload) (T, error) {
	if raw, ok := any(decodeRaw).(func(context.Context, *Client, payload) (T, error)); ok {
		return raw
	}
	return func(ctx context.Context, c *Client, p payload) (v T, err error) {
		err = c.decodeWith(ctx, unmarshal, p, &v)
		return v, err
	}
}
