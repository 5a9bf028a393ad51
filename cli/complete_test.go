package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestComplete(t *testing.T) {
	app := testApp()
	folder := t.TempDir()
	testkit.Must(t, os.Mkdir(filepath.Join(folder, "plans"), 0o700))
	ask := func(kind string, flags map[string][]string) []string {
		return []string{"a-" + kind, "b-" + kind + strings.Join(flags["brokers"], "+")}
	}
	for _, c := range []struct{ line, want string }{
		{"topi", "topic"},
		{"topic de", "describe delete"},
		{"topic create --if", "--if-not-exists"},
		{"completion ", "bash zsh fish"},
		{"group describe ", "a-GROUP b-GROUP"},
		{"group describe a-GROUP a", "a-GROUP"},
		{"group lag -b h:1 --brokers h:2 b", "b-GROUPh:1+h:2"},
		{"group remove-member g ", ""},
		{"consume a-TOPIC --group ", "a-GROUP b-GROUP"},
		{"consume --group=a", "--group=a-GROUP"},
		{"group reset-offsets a-GROUP --execute ", ""},
		{"topic list -o ", "table json"},
		{"group export-offsets x -o j", "json"},
		{"topic create t -c cleanup", "cleanup.policy="},
		{"topic create t -c cleanup.policy=", ""},
		{"topic alter t --delete-config retention.m", "retention.ms"},
		{"config set --topic t retention.m", "retention.ms="},
		{"config set -g g consumer.s", "consumer.session.timeout.ms="},
		{"config unset log.retention.m", "log.retention.ms"},
		{"log-level set ra", "raft="},
		{"config check --set node.i", "node.id="},
		{"user delete a", "a-USER"},
		{"user create x --mechanism ", "SCRAM-SHA-256 SCRAM-SHA-512"},
		{"acl allow a-USER des", "describe describe-configs describe-tokens"},
		{"acl explain a-USER read c", "cluster"},
		{"config set node.i", ""}, // only a restart changes it
		{"group reset-offsets g --to-file " + folder + "/p", folder + "/plans/"},
	} {
		got := strings.Join(complete(app.Commands, strings.Split(c.line, " "), ask), " ")
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.line, got, c.want)
		}
	}
}
