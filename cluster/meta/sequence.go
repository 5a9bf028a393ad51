package meta

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
)

// MaxSequence bounds the commands of a Sequence.
const MaxSequence = 10_000

// Sequence is several commands in one entry of the log, so that they cost one commit. They are applied in order, and
// each succeeds or is rejected on its own. A Sequence cannot contain a Sequence. It needs LightLevel. Result: Outcomes.
type Sequence struct{ Commands []Command }

// Outcomes holds the rejection of each command of a Sequence, or nil if the command succeeded.
type Outcomes []*Error

func (Sequence) kind() kind { return kindSequence }

// encode writes the number of commands, and then the length and the encoding of each.
func (c Sequence) encode(w *writer) {
	w.uvarint(uint64(len(c.Commands)))
	for _, command := range c.Commands {
		w.string(string(EncodeCommand(command)))
	}
}

// sequence returns an error for a command that it cannot decode, which may be ErrTooNew.
func (r *reader) sequence() (c Sequence, err error) {
	for n := r.count(3); n > 0 && !r.Bad; n-- {
		b := r.Bytes(r.count(1))
		if len(c.Commands) == MaxSequence || len(b) == 0 || kind(b[0]) == kindSequence {
			r.fail("sequence")
			break
		}
		command, err := DecodeCommand(b)
		if err != nil {
			return c, err
		}
		c.Commands = append(c.Commands, command)
	}
	return c, nil
}

func (c Sequence) apply(e *edit) (any, error) {
	if err := e.img.NeedsLevel(LightLevel, "sequences of commands"); err != nil {
		return nil, err
	}
	outcomes := make(Outcomes, len(c.Commands))
	for i, command := range c.Commands {
		if _, err := command.apply(e); err != nil && !errors.As(err, &outcomes[i]) {
			outcomes[i] = refuse(kerr.UnknownServerError, "%v", err)
		}
	}
	return outcomes, nil
}

// outcomes writes the number of commands, and then for each a flag that is followed by the code and the message of a
// rejection.
func (w *writer) outcomes(outcomes Outcomes) {
	w.uvarint(uint64(len(outcomes)))
	for _, refused := range outcomes {
		w.bool(refused != nil)
		if refused != nil {
			w.int16(refused.Code)
			w.string(refused.Message)
		}
	}
}

func (r *reader) outcomes() Outcomes {
	outcomes := make(Outcomes, r.count(1))
	for i := range outcomes {
		if r.bool() {
			outcomes[i] = &Error{Code: r.int16(), Message: r.string()}
		}
	}
	return outcomes
}
