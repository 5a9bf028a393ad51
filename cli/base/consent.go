package base

import (
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/client/operations"
)

// Preview is what a command asks the user to confirm.
type Preview struct {
	Lines []string
	operations.Scope
}

// ConfirmPreview is ConfirmRemoval for an effect that can change while the user thinks. It calls look again after the
// answer, and repeats the question unless the answer covers the new preview. The command must act on the last one.
func ConfirmPreview(c *cli.Context, look func() (Preview, error)) (bool, error) {
	shown, err := look()
	if err != nil {
		return false, err
	}
	for consent := operations.Ask(shown.Scope); len(shown.Lines) > 0; {
		if consent.Open() {
			shown.Lines = append(shown.Lines, operations.OpenText)
		}
		if ok, err := ConfirmRemoval(c, shown.Lines); !ok {
			return false, err
		}

		if shown, err = look(); err != nil {
			return false, err
		}
		if consent.Covers(shown.Scope) {
			break
		}
		consent = consent.AskAgain(shown.Scope)
		fmt.Fprintln(c.App.ErrWriter, "the effect has changed since the question:")
	}
	return true, nil
}

// ConfirmPreviewedEffects is ConfirmEffects with ConfirmPreview as its question.
func ConfirmPreviewedEffects(c *cli.Context, look func() (Preview, error)) (bool, error) {
	switch {
	case ShouldPrompt(c):
		return ConfirmPreview(c, look)
	case !ReportsEffects(c):
		return true, nil
	}
	p, err := look()
	if err != nil {
		return false, err
	}
	return ConfirmEffects(c, p.Lines...)
}

// AddTo adds an object with these contents to the scope of a question.
func (n Contents) AddTo(s *operations.Scope, name string) {
	s.Depends(name, n.ID, OrZero(n.Queues), OrZero(n.Exchanges), OrZero(n.Bindings), n.Shares)
	if n.Messages != nil || n.Records != nil {
		s.Deletes(name, OrZero(n.Messages)+OrZero(n.Records))
	}
}
