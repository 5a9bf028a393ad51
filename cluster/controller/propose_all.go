package controller

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/meta"
)

const (
	// maxProposals limits the concurrent proposals of one ProposeAll. Raft stores up to that many in one write.
	maxProposals = 256
	// sequenceBytes limits a sequence of commands, so that one entry does not delay the entries after it for long.
	sequenceBytes = 1 << 20
)

// ProposeAll proposes commands whose order does not matter, and returns an error for each. A nil command is skipped.
// The commands share entries of the log, so thousands of them cost one commit.
func (c *Controller) ProposeAll(ctx context.Context, cmds []meta.Command) []error {
	// Each command is admitted by itself, so that a deletion passes beside a refused creation.
	errs := make([]error, len(cmds))
	cmds = slices.Clone(cmds)
	for i, cmd := range cmds {
		if cmd == nil {
			continue
		}
		if errs[i] = c.admit(ctx, cmd); errs[i] != nil {
			cmds[i] = nil
		}
	}

	shares := shareEntries(cmds)
	if len(shares) == 1 {
		c.proposeShare(ctx, cmds, shares[0], errs)
		return errs
	}
	var proposals errgroup.Group
	proposals.SetLimit(maxProposals)
	for _, share := range shares {
		proposals.Go(func() error {
			c.proposeShare(ctx, cmds, share, errs)
			return nil
		})
	}
	_ = proposals.Wait()
	return errs
}

// shareEntries returns, for each entry of the log, the indexes of its commands.
func shareEntries(cmds []meta.Command) (shares [][]int) {
	room := 0 // the bytes that still fit into the last entry
	for i, cmd := range cmds {
		if cmd == nil {
			continue
		}
		if len(cmds) == 1 {
			shares = append(shares, []int{i})
			continue
		}
		size := len(meta.EncodeCommand(cmd))
		if size > room || len(shares[len(shares)-1]) == meta.MaxSequence {
			shares, room = append(shares, nil), sequenceBytes
		}
		shares[len(shares)-1] = append(shares[len(shares)-1], i)
		room -= size
	}
	return shares
}

// proposeShare proposes the commands with the given indexes as one entry, and stores their errors in errs.
func (c *Controller) proposeShare(ctx context.Context, cmds []meta.Command, share []int, errs []error) {
	if len(share) == 1 {
		_, errs[share[0]] = c.propose(ctx, cmds[share[0]])
		return
	}
	sequence := meta.Sequence{Commands: make([]meta.Command, len(share))}
	for k, i := range share {
		sequence.Commands[k] = cmds[i]
	}
	result, err := c.propose(ctx, sequence)
	outcomes, _ := result.(meta.Outcomes)
	if err == nil && len(outcomes) != len(share) {
		err = fmt.Errorf("controller: %d results for %d commands", len(outcomes), len(share))
	}
	for k, i := range share {
		if err != nil {
			errs[i] = err
		} else if outcomes[k] != nil {
			errs[i] = outcomes[k]
		}
	}
}

// applySequence appends a sequence as the leader. It leaves out the commands that would create a deleted topic again
// or exceed a limit, and reports them as rejected.
func (c *Controller) applySequence(ctx context.Context, sequence meta.Sequence, entry []byte) (answer, error) {
	all, done := c.screen(sequence.Commands)
	var rest meta.Sequence
	for i, cmd := range sequence.Commands {
		if all[i] == nil {
			rest.Commands = append(rest.Commands, cmd)
		}
	}
	if len(rest.Commands) == len(all) {
		return c.apply(ctx, entry, done)
	}
	a, err := c.apply(ctx, encodeEntry(rest), done)
	if outcomes, ok := a.result.(meta.Outcomes); ok {
		for i := range all {
			if all[i] == nil {
				all[i], outcomes = outcomes[0], outcomes[1:]
			}
		}
		a.result = all
	}
	return a, err
}
