package cluster

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// A plan leaves drained brokers alone, empties leaving brokers, and counts moving partitions at their target. partition
// reassign can read the plan's file.
func TestPlanOfView(t *testing.T) {
	node := func(id int32, up, drained, leaving bool) operations.Node {
		return operations.Node{ID: id, Up: up, Drained: drained, Leaving: leaving}
	}
	v := &operations.View{
		Nodes: []operations.Node{node(1, true, false, false), node(2, true, false, false), node(3, true, true, false), node(4, true, false, true), node(5, false, false, false)},
		Partitions: []operations.PartitionState{
			{Topic: "t", Partition: 0, Leader: 1, Replicas: []int32{1}, Sizes: map[int32]int64{1: 10}},
			{Topic: "t", Partition: 1, Leader: 3, Replicas: []int32{3}},
			{Topic: "t", Partition: 2, Leader: 4, Replicas: []int32{4}, Sizes: map[int32]int64{4: 30}},
			{Topic: "t", Partition: 3, Leader: 5, Replicas: []int32{5}},
			{Topic: "t", Partition: 4, Leader: 1, Replicas: []int32{2, 1}, Adding: []int32{2}, Removing: []int32{1}},
			{Topic: "t", Partition: 5, Leader: -1, Replicas: []int32{4}},
			{Topic: "u", Partition: 0, Leader: 4, Replicas: []int32{4}},
		},
	}
	o := operations.PlanOptions{Topics: []string{"t"}}
	p, err := o.Plan(v)
	testkit.Must(t, err)
	if len(p.Moves) != 1 || p.Moves[0].Partition != 2 || p.Moves[0].Bytes != 30 || p.Moves[0].Reasons[0] != "leaving" {
		t.Errorf("%+v", p.Moves)
	}
	file := filepath.Join(t.TempDir(), "plan.json")
	testkit.Must(t, writePlan(file, []operations.Move{{Topic: "t", Partition: 2, To: p.Moves[0].To}}))
	moves, err := readMoves(cli.NewContext(cli.NewApp(), nil, nil), file)
	if err != nil || len(moves) != 1 || moves[0].Name() != "t:2" || !slices.Equal(moves[0].To, p.Moves[0].To) {
		t.Errorf("%+v, %v", moves, err)
	}
	o.Exclude = []int32{4}
	if p, err := o.Plan(v); err != nil || len(p.Moves) > 0 {
		t.Errorf("%+v, %v", p.Moves, err)
	}
	if _, err := (&operations.PlanOptions{Exclude: []int32{6}}).Plan(v); base.ExitCode(err) != base.ExitUsage {
		t.Error(err)
	}
	if _, err := (&operations.PlanOptions{Topics: []string{"x"}}).Plan(v); base.ExitCode(err) != base.ExitNotFound {
		t.Error(err)
	}
}

func TestParsePlan(t *testing.T) {
	const plan = `{"version":1,"partitions":[{"topic":"t","partition":2,"replicas":[1,3],"log_dirs":["any","any"]}]}`
	for what, in := range map[string]string{
		"as it is": plan, "with a byte-order mark": "\xEF\xBB\xBF" + plan, "without a version": strings.Replace(plan, `"version":1,`, "", 1),
		"on several lines": strings.ReplaceAll(plan, ",", ",\r\n") + "\r\n\r\n",
		"in UTF-16":        "\xFF\xFE" + strings.Join(strings.Split(plan, ""), "\x00") + "\x00",
	} {
		moves, err := parsePlan([]byte(in))
		if err != nil || len(moves) != 1 || moves[0].Name() != "t:2" || humanize.Ints(moves[0].To) != "1,3" {
			t.Errorf("%s: %+v, %v", what, moves, err)
		}
	}
	for in, says := range map[string]string{
		"": "the file is empty",
		"{\"partitions\":[\n {\"topic\":\"t\",\"partiton\":2,\"replicas\":[1]}]}":     `line 2, column 15: the field "partiton" is not known`,
		"{\"partitions\":[\n {\"topic\":\"t\",\"replicas\":[1]}]}":                    `line 2, column 2: the "partition" of topic t is missing`,
		"{\"partitions\":[\n {\"topic\":\"t\",\"partition\":null,\"replicas\":[1]}]}": `the "partition" of topic t is missing`,
		"{\"partitions\":[{\"partition\":0,\"replicas\":[1]}]}":                       `the "topic" is missing`,
		"{\"partitions\":[{\"topic\":\"t\",\"partition\":0,\"replicas\":[1]},\n]}":    "line 2, column 1: invalid character ']' looking for beginning of value (remove the trailing comma)",
		"// mine\n" + plan: "line 1, column 1: invalid character '/' looking for beginning of value (JSON has no comments)",
		"{\"partitions\":[{\"topic\":\"t\",\"partition\":\"0\",\"replicas\":[1]}]}":                                                  "is a string, and must be a whole number",
		"{\"partitions\":[{\"topic\":\"t\",\"partition\":0,\"replicas\":[1]},\n{\"topic\":\"t\",\"partition\":0,\"replicas\":[2]}]}": "line 2, column 1: t:0 is listed twice",
		plan + "\n" + plan: "line 2, column 1: unexpected text after the end",
		plan[:40]:          "the file ends too early",
		strings.Replace(plan, `"t"`, "\"caf\xE9\"", 1): "line 1 is not UTF-8",
		`{"version":2,"partitions":[]}`:                "version 2 of a plan is not known",
		`{"version":1}`:                                "the plan has no partitions",
	} {
		if moves, err := parsePlan([]byte(in)); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s\n%+v, %v; want %s", in, moves, err, says)
		}
	}
}
