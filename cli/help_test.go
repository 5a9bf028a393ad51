package cli

import (
	"bytes"
	"io"
	"regexp"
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
		if code := Run(t.Context(), args, strings.NewReader(""), &out, io.Discard); code != 0 || out.Len() == 0 {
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
	visit(nil, NewApp(strings.NewReader(""), io.Discard, io.Discard).Commands)
}

func TestWrapExample(t *testing.T) {
	quoted := "'a text in quotes that must stay in one line'"
	for _, c := range []struct{ line, want string }{
		{"   balsa status   fits", "   balsa status   fits"},
		{
			"   balsa cluster status --http 127.0.0.1:9644  # also the damaged replicas, and why they wait",
			"   # also the damaged replicas, and why they wait\n   balsa cluster status --http 127.0.0.1:9644",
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

// exampleCommand matches the arguments of balsa in an example, up to a pipe, a redirection or a comment.
var exampleCommand = regexp.MustCompile(`(?m)(?:^ +|[|&] |\()balsa ((?:'[^']*'|"[^"]*"|[^|&<>#)\n])+)`)

// Every example in the help has known flags with valid values, and the number of arguments that its command accepts.
func TestExamplesAreValidCommandLines(t *testing.T) {
	app, word := testApp(), regexp.MustCompile(`'[^']*'|"[^"]*"|\S+`)
	var examples []string
	eachLeaf(app.Commands, nil, func(_ []string, c *cli.Command) {
		c.Action = checkArguments
		_, text, _ := strings.Cut(strings.ReplaceAll(c.Description, "\\\n", ""), "Examples:")
		for _, found := range exampleCommand.FindAllStringSubmatch(text, -1) {
			examples = append(examples, found[1])
		}
	})
	if len(examples) < 200 {
		t.Errorf("only %d examples were found", len(examples))
	}
	for _, example := range examples {
		args := []string{"balsa"}
		for _, w := range word.FindAllString(example, -1) {
			args = append(args, strings.Trim(w, `'"`))
		}
		args, err := normalizeArgs(app, args)
		if err == nil {
			err = app.RunContext(t.Context(), args)
		}
		if err != nil {
			t.Errorf("balsa %s: %v", example, err)
		}
	}
}
