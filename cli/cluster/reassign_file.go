package cluster

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/textfile"
)

const maxPlanBytes = 64 << 20

// planFile is a file in the format of kafka-reassign-partitions.sh. A pointer field is nil if the file
// omits it.
type planFile struct {
	Version    *int              `json:"version"`
	Partitions []partitionInPlan `json:"partitions"`
}

type partitionInPlan struct {
	Topic     *string  `json:"topic"`
	Partition *int32   `json:"partition"`
	Replicas  []int32  `json:"replicas"`
	LogDirs   []string `json:"log_dirs,omitempty"` // ignored, because a broker has one data directory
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
		err = fmt.Errorf("the file is larger than %s", humanize.Bytes(maxPlanBytes))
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

// readTopicsFile reads the --topics-to-move-json-file of kafka-reassign-partitions.sh.
func readTopicsFile(c *cli.Context, file string) (topics []string, err error) {
	b, err := base.ReadDocument(c, file)
	if err != nil {
		return nil, err
	}
	list := struct {
		Version int `json:"version"`
		Topics  []struct {
			Topic string `json:"topic"`
		} `json:"topics"`
	}{Version: 1}
	if err := base.DecodeDocument(b, &list); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	if list.Version != 1 || len(list.Topics) == 0 {
		return nil, fmt.Errorf(`%s: expected {"version":1,"topics":[{"topic":"NAME"}]}`, file)
	}
	for _, t := range list.Topics {
		if err := checkTopicName(t.Topic); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		topics = append(topics, t.Topic)
	}
	return topics, nil
}

func parsePlan(b []byte) ([]operations.Move, error) {
	b, err := textfile.Document(b)
	if err != nil {
		return nil, err
	}
	var other struct{ Topics, Partitions json.RawMessage }
	if json.Unmarshal(b, &other) == nil && other.Topics != nil && other.Partitions == nil {
		return nil, fmt.Errorf("this is a list of topics to move, not a plan; name the topics instead: " +
			"balsa partition reassign TOPIC... --spread BROKERS")
	}
	var plan planFile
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
			return nil, fmt.Errorf("%s: %w", textfile.Location(b, at), err)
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
	m.NamesLogDirs = slices.ContainsFunc(p.LogDirs, func(dir string) bool { return dir != "any" })
	if len(p.Replicas) == 0 {
		return m, fmt.Errorf("%s has no replicas", m.Name())
	}
	return m, nil
}

// savePlan writes the files that --save-rollback and --out name.
func savePlan(c *cli.Context, p *operations.MovePlan) error {
	out, rollback := c.String("out"), c.String("save-rollback")
	if rollback != "" {
		if filepath.Clean(rollback) == filepath.Clean(out) {
			return base.Usagef("--out and --save-rollback need different files")
		}
		if err := writeRollback(rollback, p.Rollback()); err != nil {
			return err
		}
	}
	if out == "" {
		return nil
	}
	return writePlan(out, p.Moves)
}

// writeRollback never replaces a file with other content. A repeated command would otherwise overwrite the only record
// of the original assignment.
func writeRollback(file string, moves []operations.Move) error {
	b, err := encodePlan(moves)
	if err != nil {
		return err
	}
	info, err := os.Stat(file)
	if err != nil || info.Size() == 0 {
		return os.WriteFile(file, b, 0o666)
	}
	if info.Size() == int64(len(b)) {
		if saved, err := os.ReadFile(file); err != nil || bytes.Equal(saved, b) {
			return err
		}
	}
	return base.Errorf(base.ExitExists, "--save-rollback: %s exists, and may be needed to undo an earlier plan; "+
		"choose another file. Nothing was changed", file)
}

func writePlan(file string, moves []operations.Move) error {
	b, err := encodePlan(moves)
	if err != nil {
		return err
	}
	return os.WriteFile(file, b, 0o666)
}

func encodePlan(moves []operations.Move) ([]byte, error) {
	plan := planFile{Version: new(1), Partitions: make([]partitionInPlan, len(moves))}
	for i := range moves {
		m := &moves[i]
		plan.Partitions[i] = partitionInPlan{Topic: &m.Topic, Partition: &m.Partition, Replicas: m.To}
	}
	var b bytes.Buffer
	err := base.PrintJSON(&b, plan)
	return b.Bytes(), err
}
