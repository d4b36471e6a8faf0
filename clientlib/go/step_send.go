// Messages for a task, which its handler takes with Receive.

package hillock

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"

	"hillock.invalid/hillock/internal/wire"
)

// Recipient names the task that gets a message: either by its ID, or by the Type and the IdempotencyKey with which it was submitted.
type Recipient struct {
	ID uint64

	Type           string
	IdempotencyKey string
	Submitter      string // the principal that has used the key. Default: that of this client
}

// SendOptions holds the settings of one message.
type SendOptions struct {
	// Key is the idempotency key of the message: the task gets only the first message with this key. Default: a random one.
	Key string
}

// Send stores a message for a task that has not ended, and returns the task's id. Its handler takes the message with Receive.
// The value is encoded like an output. options can be nil.
//
// While the broker is unreachable, Send keeps trying like TaskType.Submit, and a reconnect never stores the message twice. The error
// matches ErrWrongState if the task has ended, and ErrQueueFull if it has 1,000 unread messages.
func (c *Client) Send(ctx context.Context, to Recipient, topic string, value any, options *SendOptions) (uint64, error) {
	m := wire.Request{Verb: wire.VerbTaskSend, Name: topic, MessageKey: orZero(options).Key}
	if m.Type, m.Key, m.Submitter = to.Type, to.IdempotencyKey, to.Submitter; to.ID != 0 {
		m.Tasks = []uint64{to.ID}
	}
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	message, err := c.prepareMessage(ctx, &m, value)
	if err != nil {
		return 0, asError(err, ErrInvalidInput).withOutcome(false)
	}
	var reply *wire.Reply
	unknown := false
	_ = persist(ctx, func() error {
		reply, err = c.askWithValue(ctx, message, func(p payload) (*wire.Reply, error) {
			m.PayloadKind, m.Payload = p.kind, p.data
			m.Code, m.Text, m.Worker = wire.ErrorCode(p.kind), m.MessageKey, m.Submitter // for a broker of version 0.4.0
			return c.askSteps(ctx, &m)
		})
		if unknown = unknown || errors.Is(err, ErrOutcomeUnknown); errors.Is(err, ErrQueueFull) {
			return nil // the task may not read its messages for months
		}
		return err
	})
	if err != nil {
		return 0, asError(err, ErrInternal).withOutcome(unknown)
	}
	if reply.Text != "" {
		c.log.Warn("hillock: an inbox is near its limit", "task", reply.Count, "warning", reply.Text)
	}
	return reply.Count, nil
}

// prepareMessage checks and completes the request, and encodes the value.
func (c *Client) prepareMessage(ctx context.Context, m *wire.Request, value any) (payload, error) {
	if byID := m.Tasks != nil; (byID && m.Type+m.Key+m.Submitter != "") || (!byID && (m.Type == "" || m.Key == "")) {
		return payload{}, errors.New("the recipient needs either an ID, or a Type and an IdempotencyKey")
	}
	if err := checkMeta("the recipient and the key", len(m.Type)+len(m.Key)+2*(len(m.Submitter)+len(m.MessageKey))); err != nil {
		return payload{}, err
	}
	if m.MessageKey == "" {
		var random [16]byte
		if _, err := rand.Read(random[:]); err != nil {
			return payload{}, newError(ErrInternal, "cannot create a key for the message: %w", err)
		}
		m.MessageKey = hex.EncodeToString(random[:])
	}
	if err := c.firstWelcome(ctx); err != nil {
		return payload{}, err
	}
	return encodeMessage(m.Name, value)
}

func encodeMessage(topic string, value any) (payload, error) {
	if !validStepName(topic, topicMax) {
		return payload{}, newError(ErrInvalidInput, "a topic must have 1 to %d bytes and no control character", topicMax)
	}
	return encodeValue(value)
}

// Send is Client.Send for this task.
func (t Task[Out]) Send(ctx context.Context, topic string, value any, options *SendOptions) error {
	if err := t.check(); err != nil {
		return err
	}
	_, err := t.client.Send(ctx, Recipient{ID: t.ID}, topic, value, options)
	return err
}
