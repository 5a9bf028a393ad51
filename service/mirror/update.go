package mirror

import (
	"context"
	"errors"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
)

// errUnchanged tells update that there is nothing to propose.
var errUnchanged = errors.New("nothing has changed")

// editor receives the newest metadata and a command that would change nothing, and fills in the changes.
type editor func(img *meta.Image, m *meta.Mirror, c *meta.UpdateMirror) error

// update changes a mirror. It calls edit again if the mirror changes before the command is applied, or if the response
// to the command was lost.
func (s *Service) update(ctx context.Context, name string, edit editor) error {
	return s.propose(ctx, func(img *meta.Image) error {
		m, err := img.FindMirror(name)
		if err != nil {
			return err
		}
		c := meta.UpdateMirror{Name: name, Revision: m.Revision, State: m.MirrorState}
		if err := edit(img, m, &c); err != nil {
			return err
		}
		return s.node.Metadata.Change(ctx, c)[0]
	})
}

// propose calls attempt with the newest metadata, until its command is no longer based on an outdated revision.
func (s *Service) propose(ctx context.Context, attempt func(*meta.Image) error) error {
	for pause := (retry.Backoff{Min: 5 * time.Millisecond, Max: 200 * time.Millisecond}); ; {
		switch err := attempt(s.node.Image()); {
		case errors.Is(err, errUnchanged):
			return nil
		case !errors.Is(err, meta.ErrMirrorChanged):
			return err
		case pause.Wait(ctx) != nil:
			return ctx.Err()
		}
	}
}

// relink adds a change of a topic's link to a command.
func relink(c *meta.UpdateMirror, t *meta.Topic, change func(*meta.TopicMirror)) {
	link := *t.Mirror
	change(&link)
	c.Links = append(c.Links, meta.MirrorLink{Topic: t.ID, Link: link})
}

// unlessEmpty returns errUnchanged for a command without links.
func unlessEmpty(c *meta.UpdateMirror) error {
	if len(c.Links) == 0 {
		return errUnchanged
	}
	return nil
}
