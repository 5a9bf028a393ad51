package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/words"
)

func TestParsePlan(t *testing.T) {
	const plan = `{"version":1,"partitions":[{"topic":"t","partition":2,"replicas":[1,3],"log_dirs":["any","any"]}]}`
	for what, in := range map[string]string{
		"as it is": plan, "with a byte-order mark": "\xEF\xBB\xBF" + plan, "without a version": strings.Replace(plan, `"version":1,`, "", 1),
		"on several lines": strings.ReplaceAll(plan, ",", ",\r\n") + "\r\n\r\n",
		"in UTF-16":        "\xFF\xFE" + strings.Join(strings.Split(plan, ""), "\x00") + "\x00",
	} {
		moves, err := parsePlan([]byte(in))
		if err != nil || len(moves) != 1 || moves[0].Name() != "t:2" || words.Ints(moves[0].To) != "1,3" {
			t.Errorf("%s: %+v, %v", what, moves, err)
		}
	}
	for in, says := range map[string]string{
		"": "the file is empty",
		"{\"partitions\":[\n {\"topic\":\"t\",\"partiton\":2,\"replicas\":[1]}]}":     `line 2, column 15: the field "partiton" is not known`,
		"{\"partitions\":[\n {\"topic\":\"t\",\"replicas\":[1]}]}":                    `line 2, column 2: the "partition" of topic t is missing`,
		"{\"partitions\":[\n {\"topic\":\"t\",\"partition\":null,\"replicas\":[1]}]}": `the "partition" of topic t is missing`,
		"{\"partitions\":[{\"partition\":0,\"replicas\":[1]}]}":                       `the "topic" is missing`,
		"{\"partitions\":[{\"topic\":\"t\",\"partition\":0,\"replicas\":[1]},\n]}":    "line 2, column 1: invalid character ']' looking for beginning of value (the comma before it is one too many)",
		"// mine\n" + plan: "line 1, column 1: invalid character '/' looking for beginning of value (JSON has no comments)",
		"{\"partitions\":[{\"topic\":\"t\",\"partition\":\"0\",\"replicas\":[1]}]}":                                                  "is a string, and must be a whole number",
		"{\"partitions\":[{\"topic\":\"t\",\"partition\":0,\"replicas\":[1]},\n{\"topic\":\"t\",\"partition\":0,\"replicas\":[2]}]}": "line 2, column 1: t:0 stands there twice",
		plan + "\n" + plan: "line 2, column 1: something follows behind the end",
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

// A dry run refuses what the run itself would.
func TestDryRunChecks(t *testing.T) {
	c := commands{t, testBroker(t, nil)}
	c.must("topic create t -p 2")
	file := filepath.Join(t.TempDir(), "plan.json")
	if err := os.WriteFile(file, []byte(`{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1,1]}]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	c.fails("partition reassign --dry-run --file "+file, exitFailed, "t:0: broker 1 is named twice")
	c.fails("partition reassign t:0 --to 1,9 --dry-run", exitFailed, "t:0: there is no broker 9")
	c.must("partition reassign t:0 --to 1 --dry-run", "t 0 1 1")
}
