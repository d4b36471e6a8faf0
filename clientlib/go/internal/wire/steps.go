// The entries of a journal and the data of a suspension, which are byte strings outside any table.

package wire

// NoDeadline is the time left of a wait without a deadline.
const NoDeadline = ^uint64(0)

const (
	stepEntrySize   = 32
	stepSuspendSize = 16
	stepFlags       = StepFlagCompensation | StepFlagForced | StepFlagUncancellable
)

// Step is an entry of a journal with its name and its value.
type Step struct {
	StepEntry
	Name  string
	Value []byte
	Flags StepFlag // on the wire, they share a byte with Payload
}

// MarshalStep encodes an entry, and sets its sizes. The name has at most 255 bytes.
func MarshalStep(s Step) []byte {
	b := make([]byte, stepEntrySize, stepEntrySize+len(s.Name)+len(s.Value))
	s.NameSize, s.Size = uint8(len(s.Name)), uint32(len(s.Value))
	s.Payload |= PayloadKind(s.Flags)
	s.put(b)
	return append(append(b, s.Name...), s.Value...)
}

// UnmarshalSteps decodes a sequence of entries. Their values point into b.
func UnmarshalSteps(b []byte) (steps []Step, err error) {
	for len(b) > 0 {
		var s Step
		if len(b) >= stepEntrySize {
			s.get(b)
		}
		value := stepEntrySize + uint64(s.NameSize)
		end := value + uint64(s.Size)
		if end > uint64(len(b)) {
			return nil, &ProtocolError{ErrorCodeMalformed, "a journal entry is truncated"}
		}
		s.Name, s.Value = string(b[stepEntrySize:value]), b[value:end:end]
		s.Flags, s.Payload = StepFlag(s.Payload)&stepFlags, s.Payload&^PayloadKind(stepFlags)
		steps, b = append(steps, s), b[end:]
	}
	return steps, nil
}

// MarshalSuspend encodes the data of a Release that suspends.
func MarshalSuspend(m StepSuspend, lines string) []byte {
	b := make([]byte, stepSuspendSize)
	m.put(b)
	return append(b, lines...)
}
