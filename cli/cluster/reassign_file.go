package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/text"
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

const maxPlanBytes = 64 << 20

// planInput is used to decode a file in the format of kafka-reassign-partitions.sh. A pointer field is nil if the file
// omits it.
type planInput struct {
	Version    *int              `json:"version"`
	Partitions []partitionInPlan `json:"partitions"`
}

type partitionInPlan struct {
	Topic     *string  `json:"topic"`
	Partition *int32   `json:"partition"`
	Replicas  []int32  `json:"replicas"`
	LogDirs   []string `json:"log_dirs"` // ignored, because a broker has one data directory
}

// readMoves reads a plan from a file, or from standard input for "-".
func readMoves(c *cli.Context, file string) ([]operations.Move, error) {
	in := c.App.Reader
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return nil, err
		}
		defer func() { _ = f.Close() }()
		in = f
	}
	b, err := io.ReadAll(io.LimitReader(in, maxPlanBytes+1))
	if err == nil && len(b) > maxPlanBytes {
		err = fmt.Errorf("the file is larger than %s", words.Bytes(maxPlanBytes))
	}
	var moves []operations.Move
	if err == nil {
		moves, err = parsePlan(b)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return moves, nil
}

func parsePlan(b []byte) ([]operations.Move, error) {
	b, err := text.Document(b)
	if err != nil {
		return nil, err
	}
	var plan planInput
	if err := base.DecodeDocument(b, &plan); err != nil {
		return nil, err
	}
	if plan.Version != nil && *plan.Version != 1 {
		return nil, fmt.Errorf("version %d of a plan is not known; use version 1", *plan.Version)
	}
	if len(plan.Partitions) == 0 {
		return nil, fmt.Errorf("the plan has no partitions")
	}
	var raw struct {
		Partitions []json.RawMessage `json:"partitions"`
	}
	if err := json.Unmarshal(b, &raw); err != nil {
		return nil, err
	}
	var moves []operations.Move
	seen := map[string]bool{}
	at := 0
	for i, p := range plan.Partitions {
		at += bytes.Index(b[at:], raw.Partitions[i])
		m, err := p.move()
		if err == nil && seen[m.Name()] {
			err = fmt.Errorf("%s is listed twice", m.Name())
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", text.Location(b, at), err)
		}
		at += len(raw.Partitions[i])
		seen[m.Name()] = true
		moves = append(moves, m)
	}
	return moves, nil
}

func (p *partitionInPlan) move() (operations.Move, error) {
	switch {
	case p.Topic == nil || *p.Topic == "":
		return operations.Move{}, fmt.Errorf(`the "topic" is missing`)
	case p.Partition == nil:
		return operations.Move{}, fmt.Errorf(`the "partition" of topic %s is missing`, *p.Topic)
	case *p.Partition < 0:
		return operations.Move{}, fmt.Errorf("%s has no partition %d", *p.Topic, *p.Partition)
	}
	m := operations.Move{Topic: *p.Topic, Partition: *p.Partition, To: p.Replicas}
	if len(p.Replicas) == 0 {
		return m, fmt.Errorf("%s has no replicas", m.Name())
	}
	return m, nil
}

// checkMoves rejects the moves that the cluster would reject, so that a dry run reports them too.
func checkMoves(ctx context.Context, adm operations.Client, plan []operations.Move) error {
	v, err := operations.ViewNodes(ctx, adm)
	if err != nil {
		return err
	}
	for _, m := range plan {
		for i, id := range m.To {
			at := slices.IndexFunc(v.Nodes, func(n operations.Node) bool { return n.ID == id })
			switch {
			case at < 0:
				return fmt.Errorf("%s: there is no broker %d", m.Name(), id)
			case slices.Contains(m.To[:i], id):
				return fmt.Errorf("%s: broker %d is named twice", m.Name(), id)
			case slices.Contains(m.From, id):
				continue
			case v.Nodes[at].Drained || v.Nodes[at].Leaving:
				return fmt.Errorf("%s: broker %d is drained or decommissioned: it gets no new replicas", m.Name(), id)
			case !v.Nodes[at].Up:
				return fmt.Errorf("%s: broker %d is down: a new replica on it would not catch up", m.Name(), id)
			}
		}
	}
	return nil
}
