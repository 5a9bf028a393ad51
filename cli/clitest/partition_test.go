package clitest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/server/admin"
)

// The command works against the real HTTP handlers. A dry run only asks, a real run acts, and a refusal gives an exit
// code and one line.
func TestPartitionRebuild(t *testing.T) {
	asked := ""
	s := httptest.NewServer(openAdmin(admin.Options{
		Rebuild: func(_ context.Context, topic string, part, node int32, do bool) (any, error) {
			asked = fmt.Sprint(topic, " ", part, " ", node, " ", do)
			b := &api.Rebuild{
				Topic: topic, Partition: part, Node: node, Replica: 7, Others: []int32{3, 1}, HandsOver: !do,
			}
			switch {
			case part == 9:
				return nil, errors.New("unknown topic or partition")
			case part == 8:
				b.Refused = "no majority"
			case do:
				b.Successor = 12
			}
			return b, nil
		},
	}).Handler())
	defer s.Close()
	for _, c := range []struct {
		line           string
		code           int
		asked          string
		stdout, stderr string
	}{
		{"or.ders:3 --node 2", 0, "or.ders 3 2 true", "is replaced by 12, which copies the log from broker 3", ""},
		{"orders:3 --node 2 --dry-run", 0, "orders 3 2 false", "would transfer leadership first", ""},
		{"orders:3 --node 2 -o json", 0, "orders 3 2 true", `"successor": 12`, ""},
		{"orders:8 --node 2", base.ExitFailed, "orders 8 2 true", "", "not done: no majority"},
		{"orders:8 --node 2 -o json", base.ExitFailed, "orders 8 2 true", `"refused": "no majority"`, "not done: no majority"},
		{"orders:9 --node 2", base.ExitFailed, "orders 9 2 true", "", "unknown topic or partition"},
	} {
		asked = ""
		var stdout, stderr bytes.Buffer
		line := "balsa partition rebuild --yes " + c.line + " --http " + strings.TrimPrefix(s.URL, "http://")
		code := cli.Run(t.Context(), strings.Fields(line), strings.NewReader(""), &stdout, &stderr)
		if code != c.code || asked != c.asked || !strings.Contains(stdout.String(), c.stdout) || !strings.Contains(stderr.String(), c.stderr) ||
			(c.stdout == "") != (stdout.Len() == 0) || (c.stderr == "") != (stderr.Len() == 0) {
			t.Errorf("%s: exit code %d, asked %q\n%s%s", line, code, asked, stdout.String(), stderr.String())
		}
	}
}

// A topic name such as "." would change the URL path to that of all partitions, and discard their data.
func TestPartitionRecoverNamesATopic(t *testing.T) {
	var asked []string
	s := httptest.NewServer(openAdmin(admin.Options{
		Recovery: func(_ context.Context, topic string, part, _ int32, accept bool) (any, error) {
			asked = append(asked, fmt.Sprintf("%q %d %v", topic, part, accept))
			return nil, nil
		},
	}).Handler())
	defer s.Close()
	c := commands{t, ""}
	flags := " --http " + strings.TrimPrefix(s.URL, "http://")
	for _, name := range []string{".", "..", ".:3", "..:3", "a/b", "a/b:3"} {
		c.fails("partition recover "+name+" --accept-data-loss"+flags, base.ExitUsage, "topic name")
	}
	c.fails("partition rebuild .:3 --node 2"+flags, base.ExitUsage, "topic name")
	if len(asked) > 0 {
		t.Errorf("the broker was asked for %v", asked)
	}
}

// The last line mentions the total number of partitions only if some could be recovered.
func TestPartitionRecoverCountsWhatItRefuses(t *testing.T) {
	no, loss := "no log was heard of", &api.RecoveryLoss{Unheard: 1}
	for want, plans := range map[string][]*api.RecoveryPlan{
		"balsa: 1 partition cannot be recovered now\n":       {{Topic: "orders", Refused: no}},
		"balsa: 2 of 3 partitions cannot be recovered now\n": {{Topic: "orders", Refused: no}, {Topic: "a", Refused: no}, {Topic: "b", Loss: loss}},
	} {
		s := httptest.NewServer(openAdmin(admin.Options{
			Recovery: func(context.Context, string, int32, int32, bool) (any, error) { return plans, nil },
		}).Handler())
		commands{t, ""}.fails("partition recover --all --http "+strings.TrimPrefix(s.URL, "http://"), base.ExitFailed, want)
		s.Close()
	}
}

// Commands do not follow redirects, because another path may have another effect.
func TestCommandsAreNotRedirected(t *testing.T) {
	var asked []string
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked = append(asked, r.URL.Path)
		http.Redirect(w, r, "/v1/recovery", http.StatusTemporaryRedirect)
	}))
	defer s.Close()
	commands{t, ""}.fails("partition recover orders --accept-data-loss --http "+strings.TrimPrefix(s.URL, "http://"), base.ExitFailed, "307 Temporary Redirect")
	if len(asked) != 1 {
		t.Errorf("the broker was asked for %v", asked)
	}
}
