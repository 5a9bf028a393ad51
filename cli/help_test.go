package cli

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
)

// The help of every command fits into a terminal of 80 columns.
func TestHelpFitsTheTerminal(t *testing.T) {
	var visit func(path []string, commands []*cli.Command)
	check := func(path []string) {
		var out bytes.Buffer
		args := append(append([]string{"balsa"}, path...), "--help")
		if code := run(t.Context(), args, strings.NewReader(""), &out, io.Discard); code != 0 || out.Len() == 0 {
			t.Errorf("%v: exit code %d", args, code)
		}
		for line := range strings.Lines(out.String()) {
			if n := utf8.RuneCountInString(strings.TrimRight(line, "\n")); n > base.PageWidth {
				t.Errorf("%s: %d columns: %s", strings.Join(args, " "), n, line)
			}
		}
	}
	visit = func(path []string, commands []*cli.Command) {
		for _, c := range commands {
			if !c.Hidden {
				at := append(append([]string{}, path...), c.Name)
				check(at)
				visit(at, c.Subcommands)
			}
		}
	}
	check(nil)
	visit(nil, newApp(strings.NewReader(""), io.Discard, io.Discard).Commands)
}

func TestWrapExample(t *testing.T) {
	quoted := "'a text in quotes that must stay in one line'"
	for _, c := range []struct{ line, want string }{
		{"   balsa status   fits", "   balsa status   fits"},
		{
			"   balsa cluster status --http 127.0.0.1:9644   also the damaged replicas, and why they wait",
			"   balsa cluster status --http 127.0.0.1:9644\n       also the damaged replicas, and why they wait",
		},
		{
			"   balsa serve --node-id 2 --data-dir /var/lib/balsa --kafka-listen 0.0.0.0:9092 --rack a",
			"   balsa serve --node-id 2 --data-dir /var/lib/balsa --kafka-listen \\\n     0.0.0.0:9092 --rack a",
		},
		{"   balsa topic describe orders -o json | jq " + quoted, "   balsa topic describe orders -o json | jq \\\n     " + quoted},
	} {
		if got := wrapExample(c.line); got != c.want {
			t.Errorf("got\n%s\nwant\n%s", got, c.want)
		}
	}
}
